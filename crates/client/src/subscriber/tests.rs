//! Tests of a subscriber against fake nodes.

use fanfare_protocol::json::Reason;
use fanfare_types::position::Position;
use futures_util::FutureExt as _;
use serde_json::json;
use tokio_tungstenite::tungstenite::Message as WsMessage;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;

use super::*;
use crate::testing::{
    FakeEdge, FakeSocket, LATENCY, Server, cut_after, items_json, machine, message_json, offline,
    poll, problem, replies, respond, silent_after, subscribed_json, text, welcome_json,
};

fn news() -> TopicName {
    "news".parse().unwrap()
}

fn options(transports: &[Transport]) -> SubscribeOptions {
    SubscribeOptions {
        transports: transports.to_vec(),
        ..SubscribeOptions::new(vec![news()])
    }
}

/// Returns a subscriber to `news` at this node.
fn subscriber(machine: Machine, node: &Server, transport: Transport) -> Subscriber {
    Subscriber::new(machine, node.endpoints(), options(&[transport]))
}

fn sse(id: &str, offset: u64) -> String {
    format!("id: {id}\ndata: {}\n\n", message_json("news", offset))
}

const SUBSCRIBED: &str = "retry: 2000\n\nid: C41\nevent: $subscribed\ndata: {\"type\":\"subscribed\",\"topic\":\"news\",\"answer\":\"latest\",\"head\":\"7-41\"}\n\n";
const DRAINING: &str = "event: $disconnect\ndata: {\"type\":\"disconnect\",\"code\":\"draining\",\"advice\":\"reroute\",\"retry_after_ms\":800}\n\n";

/// Returns the positions of the next messages and gaps.
async fn items(subscriber: &mut Subscriber, count: usize) -> Vec<Position> {
    let mut positions = Vec::new();
    while positions.len() < count {
        match subscriber.next().await.unwrap() {
            Event::Message(received) => positions.push(received.message.position),
            Event::Gap(gap) => positions.push(gap.to),
            Event::Attached(_) | Event::TopicEnded(_) | Event::Resuming { .. } => {}
        }
    }
    positions
}

fn at(offset: u64) -> Position {
    Position::new(7, offset)
}

#[tokio::test(start_paused = true)]
async fn a_cut_event_stream_is_resumed_after_the_last_item_processed() {
    let edge = FakeEdge::start(|number| match number {
        0 => cut_after(&[SUBSCRIBED, &sse("C42", 42)]),
        _ => silent_after(&[SUBSCRIBED, &sse("C42", 42), &sse("C43", 43)]),
    });
    let mut subscriber = subscriber(machine(), &edge.server, Transport::Sse);
    assert_eq!(
        items(&mut subscriber, 2).await,
        [at(42), at(43)],
        "7-42 once"
    );
    let uris = edge.uris();
    assert_eq!(uris[0], "/v1/sse?topic=news&from=latest&heartbeat=15");
    assert!(uris[1].ends_with("&cursor=C42"), "{uris:?}");
    assert_eq!(
        subscriber.cursor(),
        Some("C42"),
        "7-43 is not processed yet"
    );
    subscriber.processed();
    assert_eq!(subscriber.cursor(), Some("C43"));
}

#[tokio::test(start_paused = true)]
async fn half_a_write_is_resumed_from_the_old_cursor_and_what_was_done_is_dropped() {
    let line = |topic, offset| format!("{}\n", message_json(topic, offset));
    let subscribed = |topic, cursor| {
        let frame = json!({"type": "subscribed", "topic": topic, "answer": "latest", "head": "7-0", "cursor": cursor});
        format!("{frame}\n")
    };
    let edge = FakeEdge::start(move |number| {
        let begin = subscribed("news", "N0") + &subscribed("chat", "B0");
        let write = line("news", 1) + &line("chat", 1) + &line("news", 2);
        let mut last = message_json("chat", 2);
        last["cursor"] = json!("B4");
        match number {
            0 => cut_after(&[&begin, &write]),
            _ => silent_after(&[&begin, &write, &format!("{last}\n")]),
        }
    });
    let mut options = options(&[Transport::Tail]);
    options.topics.push("chat".parse().unwrap());
    let mut subscriber = Subscriber::new(machine(), edge.server.endpoints(), options);
    assert_eq!(
        items(&mut subscriber, 4).await,
        [at(1), at(1), at(2), at(2)]
    );
    assert!(edge.uris()[1].ends_with("&cursor=B0"));
    subscriber.processed();
    assert_eq!(
        subscriber.progress().to_string(),
        "B4\n7-2 chat\n7-2 news\n"
    );
}

#[tokio::test(start_paused = true)]
async fn each_poll_continues_from_the_last_and_gaps_are_delivered() {
    let gap = json!({"type": "gap", "topic": "news", "reason": "eclipse", "from": "7-41", "to": "7-90", "missed": 49});
    let edge = FakeEdge::start(move |number| match number {
        0 => poll(&[message_json("news", 41)], true, "C41"),
        1 => respond(503, r#"{"code":"not_ready","advice":"reroute"}"#),
        2 => poll(std::slice::from_ref(&gap), false, "C90"),
        _ => poll(&[message_json("news", 91)], false, "C91"),
    });
    let options = SubscribeOptions {
        progress: "C40\n7-40 news\n".parse().unwrap(),
        ..options(&[Transport::LongPoll, Transport::Poll])
    };
    let mut subscriber = Subscriber::new(machine(), edge.server.endpoints(), options);
    let mut reasons = Vec::new();
    let mut positions = Vec::new();
    while positions.len() < 2 {
        match subscriber.next().await.unwrap() {
            Event::Message(received) => positions.push(received.message.position),
            Event::Gap(gap) => reasons.push(gap.reason),
            Event::Attached(_) | Event::TopicEnded(_) | Event::Resuming { .. } => {}
        }
    }
    assert_eq!(positions, [at(41), at(91)]);
    assert_eq!(reasons, [Reason::Other("eclipse".to_owned())]);
    let uris = edge.uris();
    assert!(
        !uris[0].contains("wait") && uris[0].ends_with("cursor=C40"),
        "the first response does not wait: {uris:?}"
    );
    assert!(uris[1].ends_with("wait=25&cursor=C41"), "more: at once");
    assert!(
        !uris[2].contains("wait") && uris[2].ends_with("cursor=C41"),
        "{uris:?}"
    );
    assert!(uris[3].ends_with("cursor=C90"));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_is_left_at_once_for_the_next_address() {
    let leaving = FakeEdge::start(|_| silent_after(&[SUBSCRIBED, DRAINING]));
    let staying = FakeEdge::start(|_| silent_after(&[&sse("C42", 42)]));
    let endpoints = FakeEdge::endpoints(&[&leaving, &staying]);
    let mut subscriber = Subscriber::new(machine(), endpoints, options(&[Transport::Sse]));
    let mut waits = Vec::new();
    loop {
        match subscriber.next().await.unwrap() {
            Event::Resuming { after, .. } => waits.push(after),
            Event::Message(_) => break,
            Event::Attached(_) | Event::Gap(_) | Event::TopicEnded(_) => {}
        }
    }
    assert_eq!(waits, [Duration::ZERO]);
    assert!(staying.uris()[0].ends_with("&cursor=C41"));
}

#[tokio::test(start_paused = true)]
async fn a_silent_session_is_given_up_after_two_heartbeats_and_five_seconds() {
    let edge = FakeEdge::start(|number| match number {
        0 => silent_after(&[SUBSCRIBED]),
        _ => silent_after(&[&sse("C42", 42)]),
    });
    let machine = machine();
    let clock = machine.clock.clone();
    let mut subscriber = subscriber(machine, &edge.server, Transport::Sse);
    assert!(matches!(subscriber.next().await, Ok(Event::Attached(_))));
    let attached_at = clock.now();
    let Ok(Event::Resuming { why, .. }) = subscriber.next().await else {
        panic!("still there")
    };
    assert_eq!(clock.now() - attached_at, Duration::from_secs(35));
    assert_eq!(why.to_string(), "nothing was received for 35 s");
    assert_eq!(items(&mut subscriber, 1).await, [at(42)]);
}

#[tokio::test(start_paused = true)]
async fn a_permanent_refusal_stops_the_subscriber() {
    let edge = FakeEdge::start(|_| respond(403, &problem("forbidden", "give_up")));
    let mut subscriber = subscriber(machine(), &edge.server, Transport::Tail);
    let Err(Stopped::Told(server_error)) = subscriber.next().await else {
        panic!("another event")
    };
    assert_eq!(server_error.to_string(), "forbidden: no");
    assert_eq!(edge.received_requests().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_first_contact_times_out() {
    let options = SubscribeOptions {
        first_contact: Some(Duration::from_secs(5)),
        ..options(&[Transport::Ws, Transport::Sse])
    };
    let mut subscriber = Subscriber::new(machine(), offline(), options);
    let stopped = loop {
        match subscriber.next().await {
            Ok(Event::Resuming { .. }) => {}
            Ok(other) => panic!("{other:?}"),
            Err(stopped) => break stopped,
        }
    };
    assert!(matches!(stopped, Stopped::Unreachable(_)), "{stopped}");
}

/// Starts a WebSocket node that sends the n-th script on the n-th connection, after its `hello`.
fn socket_edge(scripts: Vec<Vec<WsMessage>>) -> FakeSocket {
    FakeSocket::start(move |number, frame| match frame["type"] == "hello" {
        true => scripts.get(number).cloned(),
        false => replies(&[]),
    })
}

#[tokio::test(start_paused = true)]
async fn a_socket_sends_hello_subscribes_and_resumes_from_its_cursor() {
    let begin = [welcome_json(&[]), subscribed_json("news", "C41")].map(|frame| text(&frame));
    let close = WsMessage::Close(Some(CloseFrame {
        code: 1012.into(),
        reason: "draining".into(),
    }));
    let first = [begin.clone(), [text(&items_json(42)), close]];
    let second = [begin, [WsMessage::Ping("x".into()), text(&items_json(43))]];
    let edge = socket_edge(vec![first.concat(), second.concat()]);
    let mut subscriber = subscriber(machine(), &edge.server, Transport::Ws);
    assert_eq!(items(&mut subscriber, 2).await, [at(42), at(43)]);
    let hellos = edge.received(&["hello"], 2).await;
    let client = format!("fanfare-client/{}", env!("CARGO_PKG_VERSION"));
    assert_eq!(
        hellos[0],
        json!({"type": "hello", "id": 1, "heartbeat_ms": 15_000, "cursors": true, "client": client})
    );
    assert_eq!(
        edge.received(&["subscribe"], 1).await[0],
        json!({"type": "subscribe", "id": 2, "topic": "news", "from": "latest"})
    );
    assert_eq!(hellos[1]["cursor"], "C42");
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_while_resubscribing_forgets_no_topic() {
    let subscribed = |topic, cursor| text(&subscribed_json(topic, cursor));
    let close = || WsMessage::Close(None);
    let both = vec![subscribed("news", "C1"), subscribed("chat", "C2"), close()];
    let one = vec![subscribed("news", "C3"), close()];
    let edge = socket_edge(vec![both, one, Vec::new()]);
    let mut options = options(&[Transport::Ws]);
    options.topics.push("chat".parse().unwrap());
    let mut subscriber = Subscriber::new(machine(), edge.server.endpoints(), options);
    let hellos = tokio::select! { biased;
        hellos = edge.received(&["hello"], 3) => hellos,
        items = items(&mut subscriber, 1) => panic!("{items:?}"),
    };
    assert_eq!([&hellos[1]["cursor"], &hellos[2]["cursor"]], ["C2", "C2"]);
}

#[tokio::test(start_paused = true)]
async fn an_ended_topic_is_reported_and_not_requested_again() {
    let ended = json!({"type": "unsubscribed", "topic": "news", "code": "topic_not_found", "advice": "give_up", "detail": "deleted"});
    let edge = socket_edge(vec![vec![text(&ended)]]);
    let mut subscriber = subscriber(machine(), &edge.server, Transport::Ws);
    let Ok(Event::TopicEnded(end)) = subscriber.next().await else {
        panic!("another event")
    };
    assert_eq!((end.topic, end.detail.as_str()), (news(), "deleted"));
    assert_eq!(subscriber.next().await, Err(Stopped::NoTopics));
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_connects_even_if_next_keeps_being_cancelled() {
    let edge = FakeEdge::start(|number| match number {
        0 => poll(&[], false, "C41"),
        _ => poll(&[message_json("news", 42)], false, "C42"),
    });
    let mut subscriber = subscriber(machine(), &edge.server, Transport::LongPoll);
    loop {
        // This is too short for anything to finish.
        let event = subscriber.next().now_or_never();
        match event.transpose().unwrap() {
            Some(Event::Message(_)) => break,
            Some(_) | None => tokio::time::sleep(LATENCY).await,
        }
    }
    assert_eq!(edge.received_requests().len(), 2, "no request was given up");
}

#[tokio::test(start_paused = true)]
async fn each_topic_has_its_own_start_in_a_url_unless_the_node_is_too_old_for_that() {
    let old =
        r#"{"code":"invalid_argument","advice":"give_up","field":"from","detail":"given twice"}"#;
    let edge = FakeEdge::start(move |number| match number {
        0 => respond(400, old),
        _ => silent_after(&[&sse("C42", 42)]),
    });
    let options = SubscribeOptions {
        topics: vec![news(), "chat".parse().unwrap()],
        progress: "last:5 chat\n".parse().unwrap(),
        ..options(&[Transport::Sse])
    };
    let mut subscriber = Subscriber::new(machine(), edge.server.endpoints(), options);
    assert_eq!(items(&mut subscriber, 1).await, [at(42)]);
    let uris = edge.uris();
    let expected = [
        "/v1/sse?topic=news&topic=chat&from=latest&from=last%3A5&heartbeat=15",
        "/v1/sse?topic=news&topic=chat&from=last%3A5&heartbeat=15",
    ];
    assert_eq!(uris[..2], expected);
}

#[tokio::test(start_paused = true)]
async fn a_retry_just_before_a_cut_skips_the_backoff() {
    let edge = FakeEdge::start(|_| cut_after(&[SUBSCRIBED]));
    let mut subscriber = subscriber(machine(), &edge.server, Transport::Sse);
    let mut waits = Vec::new();
    while waits.len() < 6 {
        match subscriber.next().await.unwrap() {
            Event::Attached(_) => subscriber.retry_now(),
            Event::Resuming { after, .. } => waits.push(after),
            Event::Message(_) | Event::Gap(_) | Event::TopicEnded(_) => panic!("nothing was sent"),
        }
    }
    assert_eq!(waits, [Duration::ZERO; 6]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_detects_a_dead_connection_within_seconds() {
    let (subscribed, item) = (text(&subscribed_json("news", "C41")), text(&items_json(42)));
    let edge = socket_edge(vec![vec![subscribed.clone()], vec![subscribed, item]]);
    let machine = machine();
    let clock = machine.clock.clone();
    let mut subscriber = subscriber(machine, &edge.server, Transport::Ws);
    assert!(matches!(subscriber.next().await, Ok(Event::Attached(_))));
    let began = clock.now();
    // The user keeps pressing the retry button.
    let message = loop {
        subscriber.retry_now();
        let waited = clock.now() - began;
        assert!(
            waited < Duration::from_secs(30),
            "{waited:?}: no sooner than otherwise"
        );
        tokio::select! { biased;
            event = subscriber.next() => if let Event::Message(message) = event.unwrap() {
                break message;
            },
            () = clock.sleep(Duration::from_secs(1)) => {}
        }
    };
    assert_eq!(message.message.position.to_string(), "7-42");
}
