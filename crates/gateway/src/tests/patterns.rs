//! Wildcard subscribers that are quiet, slow, or waiting in a poll.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_heartbeat_carries_a_cursor_that_has_moved_without_a_match() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(14);
    let mut events = Events::open(
        &fixture,
        "/v1/sse?pattern=a.*&heartbeat=5&heartbeats=true",
        &[],
    )
    .await;
    let start = events.event().await.id.unwrap();
    fixture.cluster.publish("other", "no match");
    for name in ["$cursor", "$heartbeat", "$heartbeat"] {
        assert_eq!(events.event().await.name.unwrap(), name);
    }
    assert_ne!(events.last_id(), start);
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_subscriber_that_falls_out_of_the_tail_continues_from_history() {
    let fixture = Fixture::start().await;
    let mut events = Events::open(&fixture, "/v1/sse?pattern=a.*", &[]).await;
    events.event().await;
    let text = "x".repeat(1_000);
    let publish = |_| format!("{} {text}", fixture.cluster.publish("a.1", &text));
    let expected: Vec<_> = (0..200).map(publish).collect();
    assert_eq!(events.one_item().await, expected[0]);
    fixture.sleep_secs(40).await;
    assert_eq!(fixture.cluster.reads().1, 0);
    for item in &expected[1..] {
        assert_eq!(events.one_item().await, *item);
    }
    assert!(fixture.cluster.reads().1 > 0);
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_with_the_first_message_of_a_new_topic() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(4);
    let publish = async {
        fixture.sleep_secs(1).await;
        fixture.cluster.publish("other", "no match");
        fixture.sleep_secs(2).await;
        fixture.cluster.publish("a.new", "hi")
    };
    let (response, at) = tokio::join!(get(&fixture, "/v1/poll?pattern=a.*&wait=25"), publish);
    assert_eq!(response.items(), [format!("{at} hi")]);
    fixture.close().await;
}
