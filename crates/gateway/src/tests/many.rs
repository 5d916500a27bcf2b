//! Requests with many topics: how many are allowed, and which one a refusal names.

use fanfare_core::cursor::Cursor;
use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_protocol::poll::PollBody;
use serde_json::Value;

use super::client::{Events, Socket, get};
use super::signed_in::SignedIn;
use crate::testing::Fixture;
use fanfare_edge::config::{EdgeConfig, SessionLimits};

fn numbered(name: &str, count: usize) -> String {
    let pairs: Vec<_> = (0..count).map(|n| format!("{name}=t{n}")).collect();
    pairs.join("&")
}

#[tokio::test(start_paused = true)]
async fn a_refusal_names_the_topic_as_it_was_sent() {
    let user = SignedIn::open(EdgeConfig::default()).await;
    let signed_in = [("authorization", user.bearer.as_str())];
    let long = "x".repeat(300);
    for (query, headers, code, topic) in [
        (
            "topic=news&topic=user.J%C3%BCrgen",
            &signed_in[..],
            "invalid_topic",
            "user.Jürgen",
        ),
        (
            "topic=news&topic=a%22%0A",
            &signed_in,
            "invalid_topic",
            "a\"\n",
        ),
        (&format!("topic={long}"), &signed_in, "invalid_topic", &long),
        (
            "topic=news&join=order.*",
            &signed_in,
            "invalid_topic",
            "order.*",
        ),
        (
            "topic=news&topic=news",
            &signed_in,
            "invalid_argument",
            "news",
        ),
        (
            &numbered("topic", 102),
            &signed_in,
            "limit_exceeded",
            "t100",
        ),
        (&numbered("join", 102), &signed_in, "limit_exceeded", "t100"),
        ("topic=news&topic=secret", &signed_in, "forbidden", "secret"),
        (
            "topic=news&topic=$members.news",
            &signed_in,
            "forbidden",
            "$members.news",
        ),
        ("topic=news&join=secret", &signed_in, "forbidden", "secret"),
        ("topic=news", &[], "unauthenticated", "news"),
        ("join=news", &[], "unauthenticated", "news"),
    ] {
        for route in ["sse", "tail", "poll"] {
            let response = get(&user.fixture, &format!("/v1/{route}?{query}"), headers).await;
            let problem: Value = serde_json::from_str(&response.body).unwrap();
            let named = (problem["code"].as_str(), problem["topic"].as_str());
            assert_eq!(named, (Some(code), Some(topic)), "{route}?{query}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_most_topics_can_be_polled_streamed_and_resumed_on_a_websocket() {
    const MOST: usize = SessionLimits::MAX_TOPICS;
    let mut config = EdgeConfig::default();
    config.sessions.topics = MOST;
    let fixture = Fixture::open(config).await;
    let polled = get(
        &fixture,
        &format!("/v1/poll?{}", numbered("topic", MOST)),
        &[],
    )
    .await;
    let cursor = PollBody::read(polled.body.as_bytes()).unwrap().cursor;
    let mut events = Events::open(
        &fixture,
        &format!("/v1/sse?{}", numbered("topic", MOST)),
        &[],
    )
    .await;
    for _ in 0..MOST {
        assert!(matches!(events.frame().await, ServerFrame::Subscribed(_)));
    }
    let streamed: Cursor = events.last_id().parse().unwrap();
    assert_eq!(streamed.rows().len(), MOST);
    drop(events);
    let missed = fixture.cluster.publish("t999", "missed");

    let mut socket = Socket::open(&fixture, "/v1/ws").await;
    // The name stands in for the largest token.
    let name = "x".repeat(16 << 10);
    socket
        .say(&format!(
            r#"{{"type":"hello","cursor":"{cursor}","client":"{name}"}}"#
        ))
        .await;
    let ServerFrame::Welcome(welcome) = socket.frame().await else {
        panic!("no welcome")
    };
    assert_eq!(welcome.limits.max_topics, MOST as u64);
    let subscribe = |n| format!(r#"{{"type":"subscribe","id":1,"topic":"t{n}"}}"#);
    for n in 0..MOST {
        socket.say(&subscribe(n)).await;
        let ServerFrame::Subscribed(subscribed) = socket.frame().await else {
            panic!("not subscribed")
        };
        assert_eq!(
            subscribed.cursor.is_some(),
            n < SessionLimits::DEFAULT_TOPICS
        );
    }
    assert_eq!(socket.one_item().await, format!("{missed} missed"));
    socket.say(&subscribe(MOST)).await;
    let ServerFrame::Error { problem, .. } = socket.frame().await else {
        panic!("no error")
    };
    assert_eq!(problem.code.as_str(), "limit_exceeded");
    socket.close().await;
    fixture.close().await;
}
