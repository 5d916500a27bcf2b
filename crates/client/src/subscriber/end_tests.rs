//! Tests of how a subscriber reports topics that end, against fake nodes.

use fanfare_types::end::EndReason;
use serde_json::{Value, json};

use super::*;
use crate::testing::{
    FakeEdge, FakeSocket, Server, cut_after, ended_json, items_json, machine, message_json,
    replies, respond, silent_after, subscribed_json, welcome_json,
};

fn subscriber(node: &Server, transport: Transport, topics: &[&str]) -> Subscriber {
    let topics = topics.iter().map(|topic| topic.parse().unwrap());
    let options = SubscribeOptions {
        transports: vec![transport],
        ..SubscribeOptions::new(topics.collect())
    };
    Subscriber::new(machine(), node.endpoints(), options)
}

/// Describes the next message, end or reconnect.
async fn next(subscriber: &mut Subscriber) -> Result<String, Stopped> {
    loop {
        return Ok(match subscriber.next().await? {
            Event::Message(one) => format!("{} {}", one.topic, one.message.position),
            Event::TopicEnded(end) => format!("{} {}", end.topic, end.end().unwrap()),
            Event::Resuming { why, .. } => format!("resuming: {why}"),
            Event::Attached(_) | Event::Gap(_) => continue,
        });
    }
}

async fn assert_finishes(mut subscriber: Subscriber, expected: &[&str]) {
    for expected in expected {
        assert_eq!(next(&mut subscriber).await.unwrap(), *expected);
    }
    assert!(subscriber.session.is_none(), "the connection is closed");
    assert_eq!(next(&mut subscriber).await, Err(Stopped::NoTopics));
}

fn event(name: &str, data: &Value) -> String {
    format!("event: {name}\ndata: {data}\n\n")
}

/// Returns the events of a topic that has one message before its end.
fn events(topic: &str) -> String {
    let subscribed = event("$subscribed", &subscribed_json(topic, "C41"));
    let message = format!("data: {}\n\n", message_json(topic, 42));
    [
        subscribed,
        message,
        event("$unsubscribed", &ended_json(topic, "done")),
    ]
    .concat()
}

#[tokio::test(start_paused = true)]
async fn an_end_on_a_web_socket_follows_the_last_item_and_an_unknown_reason_is_a_failure() {
    let edge = FakeSocket::start(|_, frame| match frame["type"].as_str() {
        Some("hello") => replies(&[welcome_json(&[])]),
        _ => replies(&[
            subscribed_json("news", "C41"),
            items_json(42),
            ended_json("news", "eclipsed"),
        ]),
    });
    let subscriber = subscriber(&edge.server, Transport::Ws, &["news"]);
    assert_finishes(subscriber, &["news 7-42", "news failed"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_closes_after_its_last_end_is_not_resumed() {
    let edge = FakeEdge::start(|_| cut_after(&[&events("news")]));
    let sse = subscriber(&edge.server, Transport::Sse, &["news"]);
    assert_finishes(sse, &["news 7-42", "news done"]).await;
    assert_eq!(edge.uris().len(), 1);

    let lines = [
        subscribed_json("news", "C41"),
        ended_json("news", "stopped"),
        json!({"type": "disconnect", "code": "topic_ended", "advice": "give_up", "detail": ""}),
    ];
    let lines = lines.map(|line| format!("{line}\n")).concat();
    let edge = FakeEdge::start(move |_| cut_after(&[&lines]));
    let tail = subscriber(&edge.server, Transport::Tail, &["news"]);
    assert_finishes(tail, &["news stopped"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_has_ended_is_not_polled_again() {
    let edge = FakeEdge::start(|number| {
        let ended = |end: Option<&str>| {
            let mut row = json!({"answer": "recovered", "from": "7-41", "head": "7-42"});
            if let Some(end) = end {
                row["end"] = json!(end);
            }
            row
        };
        let (topics, topic) = match number {
            0 => (
                json!({"news": ended(Some("done")), "chat": ended(None)}),
                "news",
            ),
            _ => (json!({"chat": ended(Some("abandoned"))}), "chat"),
        };
        let items = [message_json(topic, 42)];
        let body = json!({"topics": topics, "items": items, "more": false, "cursor": "C"});
        respond(200, &body.to_string())
    });
    let subscriber = subscriber(&edge.server, Transport::LongPoll, &["news", "chat"]);
    let expected = ["news 7-42", "news done", "chat 7-42", "chat abandoned"];
    assert_finishes(subscriber, &expected).await;
    let uris = edge.uris();
    assert!(uris.len() == 2 && !uris[1].contains("news"), "{uris:?}");
}

#[tokio::test(start_paused = true)]
async fn the_other_requests_of_a_session_continue_when_all_topics_of_one_have_ended() {
    let edge = FakeEdge::routes(|_, uri| {
        if uri.contains("news") {
            return cut_after(&[&events("news")]);
        }
        silent_after(&[&event("$subscribed", &subscribed_json("chat", "C41"))])
    });
    let mut subscriber = subscriber(&edge.server, Transport::Sse, &["news", "chat"]);
    subscriber.url_limit = 1;
    assert_eq!(next(&mut subscriber).await.unwrap(), "news 7-42");
    assert_eq!(next(&mut subscriber).await.unwrap(), "news done");
    let waiting = tokio::time::timeout(Duration::from_secs(5), next(&mut subscriber));
    assert_eq!(waiting.await.ok(), None);
    assert_eq!(edge.uris().len(), 2);
}

#[test]
fn a_refusal_is_no_end_whatever_its_text() {
    let ended = TopicEnd::ended("news".parse().unwrap(), EndReason::Stopped);
    assert_eq!(ended.end(), Some(EndReason::Stopped));
    let code = Some(fanfare_types::code::Code::Forbidden.into());
    assert_eq!(TopicEnd { code, ..ended }.end(), None);
}
