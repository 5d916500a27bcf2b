//! Many slow readers at once. The total of their queues is bounded, and no message is lost.

use fanfare_core::rule::Slow;

use super::client::{Events, Socket, one, subscribed};
use super::ws::many;
use crate::testing::Fixture;
use fanfare_edge::config::{EdgeConfig, SessionLimits};

const MESSAGES: u64 = 200;
const BOUND: u64 = 64 << 10;
/// The allowed overshoot: one item of the last admitted session, plus its uncounted queue.
const ITEM: u64 = 8 << 10;

#[tokio::test(start_paused = true)]
async fn output_queued_for_slow_readers_is_bounded_and_nothing_is_lost() {
    let config = EdgeConfig {
        sessions: SessionLimits {
            waiting_bytes: BOUND,
            ..SessionLimits::default()
        },
        ..EdgeConfig::default()
    };
    let fixture = Fixture::open(config).await;
    fixture.cluster.rules(&many(Slow::CatchUp));
    let metrics = fixture.deps.metrics.clone();
    let mut slow = Vec::new();
    for topics in ["topic=news", "topic=news&topic=other"].repeat(5) {
        let mut socket = Socket::with_room(&fixture, &format!("/v1/ws?{topics}"), 300).await;
        socket.frame().await;
        for _ in topics.split('&') {
            subscribed(socket.frame().await);
        }
        slow.push(socket);
    }
    let mut streams = Vec::new();
    for _ in 0..5 {
        let mut stream = Events::open(&fixture, "/v1/sse?topic=news", &[]).await;
        subscribed(stream.frame().await);
        streams.push(stream);
    }
    let mut quick = Socket::open(&fixture, "/v1/ws?topic=news").await;
    quick.frame().await;
    subscribed(quick.frame().await);

    let payload = "y".repeat(2_000);
    let mut epoch = 0;
    for n in 1..=MESSAGES {
        epoch = fixture.cluster.publish("news", &payload).epoch.0;
        // A fast reader gets the message immediately, whatever is queued for the others.
        let item = quick.one_item().await;
        assert!(item.starts_with(&format!("{epoch}-{n} ")), "{item:.20}");
        let waiting = metrics.waiting.get();
        assert!(waiting < BOUND + ITEM, "{waiting} bytes wait after {n}");
    }
    assert!(metrics.held_back.get() > 0);

    for socket in &mut slow {
        for n in 1..=MESSAGES {
            let item = socket.one_item().await;
            assert!(
                item.starts_with(&format!("{epoch}-{n} ")),
                "{n}: {item:.20}"
            );
        }
    }
    for stream in &mut streams {
        for n in 1..=MESSAGES {
            let item = one(stream.frame().await);
            assert!(
                item.starts_with(&format!("{epoch}-{n} ")),
                "{n}: {item:.20}"
            );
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
