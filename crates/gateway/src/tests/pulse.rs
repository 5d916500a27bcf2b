//! Liveness checks on WebSockets, for clients that are silent, slow, or only read.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_silent_client_is_disconnected() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(10);
    let mut silent = Socket::open(&fixture, "/v1/ws").await;
    assert_eq!(silent.ending().await, ("hello_timeout", 4002));
    drop(silent);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_vanished_client_is_detected() {
    for is_busy in [false, true] {
        let fixture = Fixture::start().await;
        // The connection stays open, but the client neither reads nor answers pings.
        let socket = Socket::listen(&fixture, "/v1/ws?topic=news&heartbeat=5").await;
        while fixture.edge.sessions() > 0 {
            assert!(fixture.now().as_secs() < 30, "busy: {is_busy}");
            if is_busy {
                // All of these fit in the client's socket buffer.
                fixture.cluster.publish("news", "?");
            }
            fixture.sleep_secs(1).await;
        }
        assert!(fixture.now().as_secs() >= 20, "busy: {is_busy}");
        drop(socket);
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_responds_to_pings_is_kept() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(60);
    let mut socket = Socket::listen(&fixture, "/v1/ws?topic=news&heartbeat=5").await;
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
    let fixture = Fixture::start().await;
    let mut socket = Socket::listen(&fixture, "/v1/ws?topic=news&heartbeat=5").await;
    for n in 1..=60 {
        fixture.sleep_secs(2).await;
        let at = fixture.cluster.publish("news", &n.to_string());
        assert_eq!(socket.one_item().await, format!("{at} {n}"));
    }
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_reading_is_disconnected() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let socket = Socket::listen_with_room(&fixture, "/v1/ws?topic=news", 300).await;
    for _ in 0..100 {
        fixture.cluster.publish("news", &"z".repeat(1_000));
    }
    let begin = fixture.now();
    fixture.until_no_sessions().await;
    let lived = (fixture.now() - begin).as_secs();
    assert!((60..70).contains(&lived), "{lived} s");
    drop(socket);
    fixture.close().await;
}
