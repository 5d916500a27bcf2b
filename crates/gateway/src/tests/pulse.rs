//! Liveness checks on WebSockets, for clients that are silent, slow, or only read.

use std::time::Duration;

use fanfare_core::rule::Slow;
use fanfare_protocol::json::server_frame::ServerFrame;

use super::client::{Socket, one, subscribed};
use super::ws::{fixture, many};

#[tokio::test(start_paused = true)]
async fn a_silent_client_is_disconnected() {
    let fixture = fixture().await;
    fixture.allow_waiting(10);
    let mut silent = Socket::open(&fixture, "/v1/ws").await;
    assert_eq!(silent.ending().await, ("hello_timeout".to_owned(), 4002));
    drop(silent);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_vanished_client_is_detected() {
    let fixture = fixture().await;
    let mut socket = Socket::open(&fixture, "/v1/ws?topic=news&heartbeat=5").await;
    socket.frame().await;
    subscribed(socket.frame().await);
    // The connection stays open, but the client neither reads nor answers pings.
    fixture
        .until("the session is over", || fixture.edge.sessions() == 0)
        .await;
    let lived = fixture.deps.clock.now();
    assert!((20..30).contains(&lived.as_secs()), "{lived:?}");
    drop(socket);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_answers_pings_is_kept() {
    let fixture = fixture().await;
    fixture.allow_waiting(60);
    let mut socket = Socket::open(&fixture, "/v1/ws?topic=news&heartbeat=5").await;
    socket.frame().await;
    subscribed(socket.frame().await);
    for _ in 0..10 {
        assert_eq!(socket.frame().await, ServerFrame::Heartbeat);
    }
    let at = fixture.cluster.publish("news", "still here");
    assert_eq!(one(socket.frame().await), format!("{at} still here"));
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_only_reads_a_busy_topic_is_kept() {
    let fixture = fixture().await;
    let mut socket = Socket::open(&fixture, "/v1/ws?topic=news&heartbeat=5").await;
    socket.frame().await;
    subscribed(socket.frame().await);
    for n in 1..=60 {
        fixture.deps.clock.sleep(Duration::from_secs(2)).await;
        let at = fixture.cluster.publish("news", &n.to_string());
        assert_eq!(socket.one_item().await, format!("{at} {n}"));
    }
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_vanished_client_of_a_busy_topic_is_detected() {
    let fixture = fixture().await;
    let mut socket = Socket::open(&fixture, "/v1/ws?topic=news&heartbeat=5").await;
    socket.frame().await;
    subscribed(socket.frame().await);
    let begin = fixture.deps.clock.now();
    while fixture.edge.sessions() > 0 {
        // Everything fits in the socket buffer of the client, which neither reads nor answers.
        fixture.cluster.publish("news", "?");
        fixture.deps.clock.sleep(Duration::from_secs(1)).await;
    }
    let lived = (fixture.deps.clock.now() - begin).as_secs();
    assert!((20..30).contains(&lived), "{lived} s");
    drop(socket);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_reading_is_disconnected() {
    let fixture = fixture().await;
    fixture.cluster.rules(&many(Slow::CatchUp));
    let mut socket = Socket::with_room(&fixture, "/v1/ws?topic=news", 300).await;
    socket.frame().await;
    subscribed(socket.frame().await);
    for _ in 0..100 {
        fixture.cluster.publish("news", &"z".repeat(1_000));
    }
    let begin = fixture.deps.clock.now();
    fixture
        .until("the session is over", || fixture.edge.sessions() == 0)
        .await;
    let lived = (fixture.deps.clock.now() - begin).as_secs();
    assert!((60..70).contains(&lived), "{lived} s");
    drop(socket);
    fixture.close().await;
}
