//! Tests of a session's control state machine.

use std::sync::Arc;

use super::*;
use crate::grant::Grants;
use crate::testing::topic;

const S: Duration = Duration::from_secs(1);

fn session(open: bool) -> Session {
    let limits = Limits {
        topics: 2,
        in_flight: 2,
        hello: 10 * S,
        stall: 60 * S,
    };
    Session::new(
        Duration::ZERO,
        limits,
        15 * S,
        open,
        Rights::anonymous(Arc::new(Grants::open())),
    )
}

/// Returns rights that allow subscribing to these topics.
fn rights(subject: Option<&str>, topics: &[&str]) -> Rights {
    let subscribe = topics.iter().map(|topic| topic.parse().unwrap());
    let grants = Grants {
        subscribe: subscribe.collect(),
        ..Grants::default()
    };
    Rights {
        subject: subject.map(Arc::from),
        ..Rights::anonymous(Arc::new(grants))
    }
}

#[track_caller]
fn code<T: std::fmt::Debug>(result: Result<T, Refusal>) -> Code {
    result.unwrap_err().code
}

#[test]
fn nothing_is_served_before_hello_and_hello_comes_once() {
    let mut session = session(false);
    assert_eq!(code(session.on_request(Some(1))), Code::ProtocolError);
    session.on_hello(Some(5 * S), None).unwrap();
    assert_eq!(session.heartbeat(), 5 * S);
    session.on_request(Some(1)).unwrap();
    assert_eq!(code(session.on_hello(None, None)), Code::InvalidArgument);
}

#[test]
fn a_request_id_is_free_again_after_its_response() {
    let mut session = session(true);
    session.on_request(Some(1)).unwrap();
    for id in [1, 0] {
        let refusal = session.on_request(Some(id)).unwrap_err();
        assert_eq!(refusal.field.as_deref(), Some("id"), "{id}");
    }
    session.on_request(Some(2)).unwrap();
    assert!(session.is_full());
    session.on_responded(Some(1));
    assert!(!session.is_full());
    session.on_request(Some(1)).unwrap();
}

#[test]
fn a_session_has_a_bounded_number_of_topics_each_once() {
    let mut session = session(true);
    session.on_subscribe(&topic("a")).unwrap();
    assert_eq!(
        code(session.on_subscribe(&topic("a"))),
        Code::InvalidArgument
    );
    session.on_subscribe(&topic("b")).unwrap();
    assert_eq!(code(session.on_subscribe(&topic("c"))), Code::LimitExceeded);
    session.on_unsubscribe(&topic("a")).unwrap();
    session.on_subscribe(&topic("c")).unwrap();
    assert_eq!(
        code(session.on_subscribe(&topic("$sys"))),
        Code::InvalidTopic
    );
}

#[test]
fn a_response_for_an_unsubscribed_topic_is_ignored() {
    let mut session = session(true);
    session.on_subscribe(&topic("a")).unwrap();
    session.on_unsubscribe(&topic("a")).unwrap();
    assert!(!session.on_attached(&topic("a")));
    session.on_subscribe(&topic("a")).unwrap();
    assert!(session.on_attached(&topic("a")));
    assert!(!session.on_attached(&topic("a")));
}

#[test]
fn a_narrower_token_ends_topics_and_another_subject_is_refused() {
    let mut session = session(true);
    session.on_subscribe(&topic("a")).unwrap();
    session.on_subscribe(&topic("b")).unwrap();
    // An anonymous session may take on an identity once.
    let narrow = rights(Some("anna"), &["a"]);
    assert_eq!(session.on_refresh(narrow.clone()), Ok(vec![topic("b")]));
    for other in [Some("eve"), None] {
        let refused = session.on_refresh(rights(other, &["a", "b"]));
        assert_eq!(refused.unwrap_err().code, Code::Unauthenticated);
    }
    assert_eq!(session.rights(), &narrow);
    assert_eq!(session.topics().collect::<Vec<_>>(), [&topic("a")]);
}

#[test]
fn a_session_that_sends_or_reads_nothing_times_out() {
    let mut silent = session(false);
    let pulse = IoTimes::default();
    assert_eq!(silent.on_tick(9 * S, pulse), Due::Nothing);
    assert_eq!(
        silent.on_tick(10 * S, pulse),
        Due::Close(Code::HelloTimeout)
    );

    let mut open = session(true);
    let at = |sent, stuck| IoTimes {
        last_received: None,
        sent,
        stuck,
    };
    let zero = Duration::ZERO;
    assert_eq!(open.on_tick(14 * S, at(zero, None)), Due::Nothing);
    assert_eq!(open.on_tick(15 * S, at(zero, None)), Due::Heartbeat);
    assert_eq!(open.on_tick(59 * S, at(S, Some(zero))), Due::Nothing);
    assert_eq!(
        open.on_tick(60 * S, at(S, Some(zero))),
        Due::Close(Code::SlowConsumer)
    );
}

/// Returns the I/O times of a client that receives messages continuously.
fn busy(last_received: Duration, now: Duration, stuck: Option<Duration>) -> IoTimes {
    IoTimes {
        last_received: Some(last_received),
        sent: now,
        stuck,
    }
}

#[test]
fn a_read_only_client_of_a_busy_topic_is_pinged_and_kept_if_it_responds() {
    let mut open = session(true);
    let mut last_received = Duration::ZERO;
    let mut pings = 0;
    for second in 1..=300 {
        let now = second * S;
        match open.on_tick(now, busy(last_received, now, None)) {
            Due::Heartbeat => {
                last_received = now + S / 2;
                pings += 1;
            }
            Due::Nothing => {}
            Due::Close(code) => panic!("{code:?} at {now:?}"),
        }
    }
    assert_eq!(pings, 300 / 16);
}

#[test]
fn a_client_that_does_not_respond_times_out_despite_outgoing_traffic() {
    let mut open = session(true);
    let at = |open: &mut Session, now| open.on_tick(now, busy(Duration::ZERO, now, None));
    assert_eq!(at(&mut open, 15 * S), Due::Heartbeat);
    assert_eq!(at(&mut open, 16 * S), Due::Nothing, "asked once");
    assert_eq!(at(&mut open, 39 * S), Due::Nothing);
    assert_eq!(
        at(&mut open, 40 * S),
        Due::Close(Code::HeartbeatTimeout),
        "twice the heartbeat and 10 s"
    );
}

#[test]
fn the_idle_timeout_pauses_while_output_is_blocked() {
    let mut stuck = session(true);
    let zero = Duration::ZERO;
    assert_eq!(
        stuck.on_tick(15 * S, busy(zero, zero, None)),
        Due::Heartbeat
    );
    for second in 16..75 {
        let pulse = busy(zero, 15 * S, Some(15 * S));
        assert_eq!(stuck.on_tick(second * S, pulse), Due::Nothing);
    }
    let mut slow = stuck.clone();
    let pulse = busy(zero, 15 * S, Some(15 * S));
    assert_eq!(stuck.on_tick(75 * S, pulse), Due::Close(Code::SlowConsumer));
    // Once it reads again, it has the usual time to respond.
    let pulse = |now| busy(zero, now, None);
    assert_eq!(slow.on_tick(98 * S, pulse(98 * S)), Due::Nothing);
    assert_eq!(
        slow.on_tick(99 * S, pulse(99 * S)),
        Due::Close(Code::HeartbeatTimeout)
    );

    let mut full = session(true);
    full.on_request(Some(1)).unwrap();
    full.on_request(Some(2)).unwrap();
    assert_eq!(full.on_tick(40 * S, pulse(40 * S)), Due::Nothing);
    full.on_responded(Some(1));
    assert_eq!(full.on_tick(41 * S, pulse(41 * S)), Due::Heartbeat);
}
