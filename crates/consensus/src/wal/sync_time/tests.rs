use fanfare_host::simulated::ManualClock;

use super::*;

#[test]
fn one_slow_sync_among_quick_ones_is_soon_forgotten() {
    let hand = Arc::new(ManualClock::default());
    let time = SyncTime::by(hand.clone());
    let sync = |took| {
        time.begin();
        hand.advance(Duration::from_millis(took));
        time.end(1, false);
        time.average().unwrap()
    };
    assert_eq!(time.average(), None);
    assert_eq!(sync(1), Duration::from_millis(1));
    assert_eq!(sync(801), Duration::from_millis(101));
    (0..50).for_each(|_| assert!(sync(1) < Duration::from_millis(101)));
    assert!(sync(1) < Duration::from_millis(2));
    hand.advance(Duration::from_secs(61));
    assert_eq!(time.average(), None, "the disk was idle");
}

#[test]
fn a_stall_enters_the_average_only_if_it_is_repeated() {
    let hand = Arc::new(ManualClock::default());
    let time = SyncTime::by(hand.clone());
    let averages = [1, 8_001, 1, 8_001, 8_001].map(|took| {
        time.begin();
        hand.advance(Duration::from_millis(took));
        time.end(1, false);
        time.average().unwrap().as_millis()
    });
    assert_eq!(averages, [1, 1, 1, 1, 1_001]);
}

#[test]
fn a_stalled_sync_is_detected() {
    let hand = Arc::new(ManualClock::default());
    let time = SyncTime::by(hand.clone());
    hand.advance(MAX_AGE);
    assert_eq!(time.work_elapsed(), Duration::ZERO, "the disk is idle");
    for _ in 0..2 {
        time.begin();
        hand.advance(Duration::from_secs(7));
        time.begin();
        time.end(1, false);
        hand.advance(Duration::from_secs(1));
        assert_eq!(
            time.work_elapsed(),
            Duration::from_secs(8),
            "the log is cleaning up"
        );
        time.done();
        assert_eq!(time.work_elapsed(), Duration::ZERO);
    }
}
