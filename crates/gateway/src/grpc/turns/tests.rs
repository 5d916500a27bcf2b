use futures_util::FutureExt as _;

use super::*;

async fn one_turn(mut turns: Turns) {
    for _ in 0..MESSAGES_PER_TURN {
        turns.count().await;
    }
}

#[test]
fn a_stream_without_a_backlog_never_waits() {
    let mut turns = Turns::new();
    for _ in 0..3 * MESSAGES_PER_TURN {
        assert!(turns.count().now_or_never().is_some());
        turns.caught_up();
    }
}

#[test]
fn a_further_stream_waits_until_a_scheduled_one_has_run() {
    let turns = Turns::new();
    let streams = (0..=SCHEDULED_STREAMS).map(|_| one_turn(turns.clone()).boxed());
    let mut streams: Vec<_> = streams.collect();
    assert!(streams.iter_mut().all(|one| one.now_or_never().is_none()));
    let mut last = streams.pop().unwrap();
    let mut last_continues = || (0..2).any(|_| last.as_mut().now_or_never().is_some());

    assert!(!last_continues());
    assert!(streams.remove(0).now_or_never().is_some());
    assert!(last_continues());
}
