//! Many slow readers at once. The total of their queues is bounded, and no message is lost.

use super::*;

const MESSAGES: u64 = 200;
const BOUND: u64 = 64 << 10;
/// The allowed overshoot: one item of the last admitted session, plus its uncounted queue.
const ITEM: u64 = 8 << 10;

#[tokio::test(start_paused = true)]
async fn output_queued_for_slow_readers_is_bounded_and_nothing_is_lost() {
    let fixture = Fixture::with(|config| config.edge.sessions.waiting_bytes = BOUND).await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let metrics = fixture.deps.metrics.clone();
    let mut slow = Vec::new();
    for topics in ["topic=news", "topic=news&topic=other"].repeat(5) {
        slow.push(Socket::listen_with_room(&fixture, &format!("/v1/ws?{topics}"), 300).await);
    }
    let mut streams = Vec::new();
    for _ in 0..5 {
        streams.push(Events::listen(&fixture, "/v1/sse?topic=news").await);
    }
    let mut quick = Socket::listen(&fixture, "/v1/ws?topic=news").await;

    let payload = "y".repeat(2_000);
    let mut epoch = 0;
    for n in 1..=MESSAGES {
        epoch = fixture.cluster.publish("news", &payload).epoch.0;
        // A fast reader gets the message immediately, whatever is queued for the others.
        assert_at(&quick.one_item().await, epoch, n);
        let waiting = metrics.waiting.get();
        assert!(waiting < BOUND + ITEM, "{waiting} bytes wait after {n}");
    }
    assert!(metrics.held_back.get() > 0);

    for socket in &mut slow {
        for n in 1..=MESSAGES {
            assert_at(&socket.one_item().await, epoch, n);
        }
    }
    for stream in &mut streams {
        for n in 1..=MESSAGES {
            assert_at(&stream.one_item().await, epoch, n);
        }
    }
    drop(streams);
    for socket in slow {
        socket.close().await;
    }
    quick.close().await;
    let none = || metrics.waiting.get() == 0;
    fixture.until("nothing that waits", none).await;
    fixture.close().await;
}
