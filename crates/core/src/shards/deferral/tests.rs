use super::*;

const MS: fn(u64) -> Duration = Duration::from_millis;

#[test]
fn new_entries_wait_for_the_end_of_the_period() {
    let mut deferral = Deferral::default();
    deferral.on_commit(41);
    assert!(deferral.is_spare(41) && !deferral.is_spare(42));
    for now in [1_200, 1_230, 1_399] {
        assert_eq!(deferral.send_at(MS(now), 42), Some(MS(1_400)));
    }
    assert_eq!(deferral.send_at(MS(1_200), 26), Some(MS(1_400)));
    assert_eq!(deferral.send_at(MS(1_200), 25), None, "it is catching up");
}

#[test]
fn nothing_waits_for_a_while_after_a_slow_commit() {
    let mut deferral = Deferral::default();
    deferral.on_slow_commit(MS(1_000));
    assert_eq!(deferral.send_at(MS(2_999), 1), None);
    assert_eq!(deferral.send_at(MS(3_000), 1), Some(MS(3_200)));
}

#[test]
fn a_busy_group_sends_its_delayed_appends_every_few_commits() {
    let mut deferral = Deferral::default();
    let sent: Vec<u64> = (1..100)
        .filter(|index| deferral.on_commit(*index))
        .collect();
    assert_eq!(sent, [32, 64, 96]);
    assert!(!deferral.on_commit(3), "an older index changes nothing");
}

#[test]
fn commits_end_a_race_early_but_not_a_suspension() {
    let mut deferral = Deferral::default();
    deferral.on_slow_commit(MS(1_000));
    deferral.on_commit(31);
    assert_eq!(deferral.send_at(MS(1_100), 32), None);
    deferral.on_commit(32);
    assert_eq!(deferral.send_at(MS(1_100), 33), Some(MS(1_200)));

    deferral.suspend(MS(1_200));
    deferral.on_slow_commit(MS(1_200));
    deferral.on_commit(100);
    assert_eq!(deferral.send_at(MS(3_199), 101), None);
    assert_eq!(deferral.send_at(MS(3_200), 101), Some(MS(3_400)));
}

#[test]
fn what_counts_as_slow_follows_the_usual_commit_time() {
    let mut deferral = Deferral::default();
    let mut after = |commits, ms| {
        for _ in 0..commits {
            deferral.record_commit_time(MS(ms));
        }
        deferral.slow_commit()
    };
    assert_eq!(after(100, 1), MS(10));
    assert_eq!(after(1, 5_000), MS(10), "one stall is not the usual time");
    assert!((MS(31)..=MS(32)).contains(&after(100, 8)));
    assert_eq!(after(100, 500), MS(50));
    assert_eq!(after(100, 1), MS(10));
    assert_eq!(
        [false, true].map(|is_busy| deferral.wait_for_commit(is_busy)),
        [MS(10), MS(30)]
    );
}
