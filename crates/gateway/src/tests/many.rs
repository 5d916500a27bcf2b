//! Requests with many topics: how many are allowed, and which one a refusal names.

use fanfare_core::cursor::Cursor;
use fanfare_core::limit::{MAX_TOPICS, TOPICS};

use super::signed_in::SignedIn;
use super::*;

fn numbered(name: &str, count: usize) -> String {
    let pairs: Vec<_> = (0..count).map(|n| format!("{name}=t{n}")).collect();
    pairs.join("&")
}

#[tokio::test(start_paused = true)]
async fn a_refusal_names_the_topic_as_it_was_sent() {
    let user = SignedIn::start().await;
    let signed_in = [("authorization", user.bearer.as_str())];
    let long = "x".repeat(300);
    let (topics, joins) = (numbered("topic", 102), numbered("join", 102));
    for (query, code, topic) in [
        (
            "topic=news&topic=user.J%C3%BCrgen",
            "invalid_topic",
            "user.Jürgen",
        ),
        ("topic=news&topic=a%22%0A", "invalid_topic", "a\"\n"),
        (&format!("topic={long}"), "invalid_topic", &long),
        ("topic=news&join=order.*", "invalid_topic", "order.*"),
        ("topic=news&topic=news", "invalid_argument", "news"),
        (&topics, "limit_exceeded", "t100"),
        (&joins, "limit_exceeded", "t100"),
        ("topic=news&topic=secret", "forbidden", "secret"),
        (
            "topic=news&topic=$members.news",
            "forbidden",
            "$members.news",
        ),
        ("topic=news&join=secret", "forbidden", "secret"),
        ("topic=news", "unauthenticated", "news"),
        ("join=news", "unauthenticated", "news"),
    ] {
        let headers = match code {
            "unauthenticated" => &[][..],
            _ => &signed_in,
        };
        for route in ["sse", "tail", "poll"] {
            let response = get_with(&user.fixture, &format!("/v1/{route}?{query}"), headers).await;
            let problem = response.json();
            let named = (problem["code"].as_str(), problem["topic"].as_str());
            assert_eq!(named, (Some(code), Some(topic)), "{route}?{query}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_most_topics_can_be_polled_streamed_and_resumed_on_a_websocket() {
    let fixture = Fixture::with(|config| config.edge.sessions.topics = MAX_TOPICS).await;
    let topics = numbered("topic", MAX_TOPICS);
    let polled = get(&fixture, &format!("/v1/poll?{topics}")).await;
    let cursor = polled.poll().cursor;
    let events = Events::listen(&fixture, &format!("/v1/sse?{topics}")).await;
    let streamed: Cursor = events.last_id().parse().unwrap();
    assert_eq!(streamed.rows().len(), MAX_TOPICS);
    drop(events);
    let missed = fixture.cluster.publish("t999", "missed");

    let mut socket = Socket::open(&fixture, "/v1/ws").await;
    // The name stands in for the largest token.
    let name = "x".repeat(16 << 10);
    socket
        .send_json(&format!(
            r#"{{"type":"hello","cursor":"{cursor}","client":"{name}"}}"#
        ))
        .await;
    let welcome = socket.welcome().await;
    assert_eq!(welcome.limits.max_topics, MAX_TOPICS as u64);
    let subscribe = |n| format!(r#"{{"type":"subscribe","id":1,"topic":"t{n}"}}"#);
    for n in 0..MAX_TOPICS {
        socket.send_json(&subscribe(n)).await;
        let subscribed = socket.subscribed().await;
        assert_eq!(subscribed.cursor.is_some(), n < TOPICS);
    }
    assert_eq!(socket.one_item().await, format!("{missed} missed"));
    socket.send_json(&subscribe(MAX_TOPICS)).await;
    let (_, problem) = socket.error().await;
    assert_eq!(problem.code.as_str(), "limit_exceeded");
    socket.close().await;
    fixture.close().await;
}
