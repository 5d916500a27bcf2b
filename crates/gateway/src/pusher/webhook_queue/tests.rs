use std::future::ready;

use fanfare_host::RealClock;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_rejected_batch_is_split_and_only_a_bad_or_old_event_is_dropped() {
    let clock = RealClock::new();
    let start = clock.wall_ms();
    let mut batch = vec![(start - MAX_AGE_MS - 1, "old".to_owned())];
    batch.extend((0..100).map(|n| (start + n, n.to_string())));
    let accepted = Mutex::new(Vec::new());
    let post = |time_ms: u64, events: Vec<String>| {
        assert_eq!((time_ms - start).to_string(), events[0]);
        if events.len() > 10 || events.iter().any(|json| json == "42") {
            return ready(SendResult::Rejected("413".to_owned()));
        }
        accepted.lock().extend(events);
        ready(SendResult::Accepted)
    };
    let mut limit = BatchLimit::default();
    assert_eq!(send_batch(&clock, &batch, &mut limit, post).await, 2);
    let others = (0..100).filter(|n| *n != 42).map(|n| n.to_string());
    assert_eq!(accepted.into_inner(), Vec::from_iter(others));
}
