//! Tests of how drafts are sent, retried and failed. The shared vectors (`vectors_tests`) cover the
//! rules that all libraries have.

use fanfare_types::receipt::Refusal;

use super::*;
use crate::server_error::Status;
use crate::testing::{acked, cut, draft, failure};

const S: Duration = Duration::from_secs(1);

fn outbox() -> Outbox {
    Outbox::new(PublishTimeouts::default())
}

fn refused(code: Code) -> Sent {
    Err(ServerError::new(Refusal::for_publish(code, "").into(), Status::None).into())
}

fn ids(outbox: &mut Outbox, now: Duration) -> Vec<u64> {
    std::iter::from_fn(|| outbox.next_due(now).map(|due| due.id)).collect()
}

#[test]
fn an_unknown_draft_without_a_key_is_never_sent_again() {
    for sent in [
        Err(cut()),
        refused(Code::OutcomeUnknown),
        refused(Code::Internal),
    ] {
        let mut outbox = outbox();
        let id = outbox.push(draft("news", None), S);
        outbox.next_due(S).unwrap();
        let report = outbox.on_sent(id, sent, S, 0);
        assert_eq!(failure(report.unwrap()), "unknown");
    }
    let mut outbox = outbox();
    outbox.push(draft("news", None), S);
    outbox.next_due(S).unwrap();
    let reports = outbox.on_broken("cut", S);
    assert!(matches!(&reports[..], [(1, Err(PublishError::Unknown(_)))]));
}

#[test]
fn temporary_refusals_are_retried_without_a_key_until_the_timeout() {
    let mut outbox = outbox();
    let id = outbox.push(draft("news", None), S);
    let mut now = S;
    let report = loop {
        outbox.next_due(now).unwrap();
        assert_eq!(outbox.on_sent(id, refused(Code::NoQuorum), now, 499), None);
        now += S;
        if let Some((_, report)) = outbox.expire(now).pop() {
            break report;
        }
        assert!(now < 40 * S);
    };
    assert_eq!(failure(report), "no_quorum");
    assert!(now > 25 * S);
}

#[test]
fn a_draft_that_was_never_sent_is_unreachable() {
    let mut outbox = outbox();
    outbox.push(draft("news", Some("k")), S);
    outbox.on_unreachable(&Ending::NotConnected("refused".to_owned()));
    assert!(outbox.expire(31 * S).is_empty());
    let wake = outbox.wake_at().unwrap();
    let reports = outbox.expire(wake);
    assert!(matches!(&reports[..], [(1, Err(PublishError::Unreachable(why)))] if why == "refused"));
    assert!(wake < 32 * S);
}

#[test]
fn an_overdue_response_is_noticed() {
    let mut outbox = outbox();
    outbox.push(draft("news", Some("k")), S);
    outbox.next_due(S).unwrap();
    let wake = outbox.wake_at().unwrap();
    assert!(!outbox.is_overdue(wake - S));
    assert!(outbox.is_overdue(wake));
}

#[test]
fn insisting_turns_off_the_timeouts() {
    let mut outbox = outbox();
    let ids = [
        outbox.push(draft("a", None), S),
        outbox.push(draft("b", Some("k")), S),
    ];
    outbox.insist(true, S);
    let mut now = S;
    for _ in 0..100 {
        now += 30 * S;
        while let Some(Due { id, .. }) = outbox.next_due(now) {
            let result = match id == ids[0] {
                true => refused(Code::NoQuorum),
                false => refused(Code::OutcomeUnknown),
            };
            assert_eq!(outbox.on_sent(id, result, now, 7), None);
        }
        assert!(outbox.expire(now).is_empty());
    }
    // Its timeout starts now.
    outbox.insist(false, now);
    assert!(outbox.expire(now + 30 * S).is_empty());
    let over = outbox.expire(now + 31 * S);
    assert!(matches!(&over[..], [(id, Err(PublishError::Refused(_)))] if *id == ids[0]));
    let over = outbox.expire(now + 61 * S);
    assert!(matches!(&over[..], [(id, Err(PublishError::Unknown(_)))] if *id == ids[1]));
}

#[test]
fn rate_limited_drafts_do_not_time_out() {
    let mut outbox = outbox();
    let ids: Vec<u64> = (0..9)
        .map(|_| outbox.push(draft("news", None), S))
        .collect();
    let limited = Refusal::for_publish(Code::RateLimited, "").retry_after(40_000);
    let limited: Sent = Err(ServerError::new(limited.into(), Status::None).into());
    let mut now = S;
    for id in ids {
        assert_eq!(outbox.next_due(now).unwrap().id, id);
        assert_eq!(outbox.on_sent(id, limited.clone(), now, 0), None);
        now += 40 * S;
        assert!(outbox.expire(now).is_empty(), "it was told to wait");
        assert_eq!(outbox.next_due(now).unwrap().id, id);
        let placed = outbox.on_sent(id, Ok(acked("news", id)), now, 0);
        assert!(placed.unwrap().is_ok());
    }
    assert!(outbox.is_empty());
}

#[test]
fn credentials_that_ended_are_renewed_once_for_a_draft() {
    let mut outbox = outbox();
    let id = outbox.push(draft("news", None), S);
    outbox.next_due(S).unwrap();
    assert_eq!(outbox.on_sent(id, refused(Code::TokenExpired), S, 0), None);
    outbox.next_due(S).unwrap();
    let report = outbox.on_sent(id, refused(Code::TokenExpired), S, 0);
    assert!(matches!(report, Some(Err(PublishError::Refused(_)))));
}

#[test]
fn an_oversized_draft_is_refused_before_it_is_sent() {
    let mut large = draft("news", None);
    large.content.payload = vec![b'x'; 1 << 20].into();
    assert_eq!(too_large(&large), None);
    large.content.payload = vec![b'x'; (1 << 20) + 1].into();
    let error = too_large(&large).unwrap();
    assert!(error.to_string().contains("64 KiB"), "{error}");
    assert_eq!(failure(Err(error)), "payload_too_large");
}

#[test]
fn the_drafts_of_a_rejected_batch_do_not_time_out_while_the_queue_moves() {
    let mut outbox = outbox();
    for topic in ["a", "b", "c"] {
        outbox.push(draft(topic, Some("k")), S);
    }
    for id in ids(&mut outbox, S) {
        assert_eq!(outbox.requeue(id, S), None);
    }
    for now in [20 * S, 40 * S, 60 * S] {
        assert_eq!(outbox.expire(now), []);
        let due = outbox.next_due(now).unwrap();
        outbox.on_sent(due.id, Ok(acked(due.draft.topic.as_str(), 1)), now, 0);
        outbox.on_http_ack(now);
    }
    assert!(outbox.is_empty());
}
