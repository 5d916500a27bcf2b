//! A client waits as long as a busy node asks, keeps what works, and uses all of its timeout.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use crate::testing::{
    FakeEdge, FakeSocket, ack_frame, draft, machine, options_via, poll, replies, respond,
    subscribed_json, welcome_json,
};
use crate::{Client, Event, Publisher, SubscribeOptions, Subscriber, Transport, Via};

const RETRY_AFTER: Duration = Duration::from_secs(3);

fn overloaded(id: &Value) -> Value {
    json!({"type": "error", "id": id, "code": "overloaded", "outcome": "not_placed", "advice": "retry_later", "retry_after_ms": 3_000})
}

#[tokio::test(start_paused = true)]
async fn a_refused_subscription_waits_and_keeps_its_transport() {
    let edge = FakeEdge::start(|number| match number {
        0 => respond(503, &overloaded(&Value::Null).to_string()),
        _ => poll(&[], false, "C"),
    });
    let machine = machine();
    let clock = Arc::clone(&machine.clock);
    let client = Client::with(machine, FakeEdge::endpoints(&[&edge]))
        .transports([Transport::Poll, Transport::Sse]);
    let _news = client.subscribe("news").await.unwrap();
    assert!(clock.now() >= RETRY_AFTER);
    assert!(edge.uris().iter().all(|uri| uri.starts_with("/v1/poll")));
}

#[tokio::test(start_paused = true)]
async fn a_refused_topic_is_requested_again_on_the_same_socket() {
    let is_busy = AtomicBool::new(true);
    let node = FakeSocket::start(move |_, frame| {
        replies(&[match frame["topic"].as_str() {
            None => welcome_json(&[]),
            Some("b") if is_busy.swap(false, Ordering::Relaxed) => overloaded(&frame["id"]),
            Some(topic) => subscribed_json(topic, "C"),
        }])
    });
    let machine = machine();
    let clock = Arc::clone(&machine.clock);
    let mut options = SubscribeOptions::new(vec!["a".parse().unwrap(), "b".parse().unwrap()]);
    options.transports = vec![Transport::Ws];
    let mut subscriber = Subscriber::new(machine, node.server.endpoints(), options);
    for _ in 0..2 {
        assert!(matches!(subscriber.next().await, Ok(Event::Attached(_))));
    }
    assert!(clock.now() >= RETRY_AFTER);
    assert_eq!(node.received(&["upgrade"], 1).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_refused_batch_delays_all_topics_and_returns_as_one() {
    let edge = FakeEdge::requests(|number, request| match number {
        1 => respond(503, &overloaded(&Value::Null).to_string()),
        _ => request.ack_all(),
    });
    let machine = machine();
    let clock = Arc::clone(&machine.clock);
    let publisher = Publisher::start(
        machine,
        FakeEdge::endpoints(&[&edge]),
        options_via(Via::Http),
    );
    let mut pending = Vec::new();
    for topic in 0..20 {
        pending.push(
            publisher
                .submit(draft(&format!("t{topic}"), None))
                .await
                .unwrap(),
        );
    }
    edge.wait_for_requests(2).await;
    publisher.publish(draft("other", None)).await.unwrap();
    assert!(clock.now() >= RETRY_AFTER);
    for one in &mut pending {
        one.outcome().await.unwrap();
    }
    assert!(edge.uris().len() <= 4, "{:?}", edge.uris());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_just_before_the_timeout_gets_the_message() {
    let machine = machine();
    let clock = Arc::clone(&machine.clock);
    let node = FakeSocket::start(move |_, frame| {
        replies(&[if clock.now() < Duration::from_millis(29_400) {
            json!({"type": "disconnect", "code": "not_ready", "advice": "retry_later"})
        } else if frame["type"] == "hello" {
            welcome_json(&[])
        } else {
            ack_frame(frame, 1)
        }])
    });
    let publisher = Publisher::start(machine, node.server.endpoints(), options_via(Via::Ws));
    publisher.publish(draft("news", None)).await.unwrap();
}
