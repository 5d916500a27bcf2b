use super::*;

#[test]
fn running_time_stops_without_a_majority_and_skips_pauses() {
    let secs = Duration::from_secs;
    let mut time = RunningTime::new(5_000, secs(100));
    assert_eq!(time.at(secs(101), true), 6_000);
    assert_eq!(time.at(secs(102), false), 6_000);
    assert_eq!(time.at(secs(103), true), 7_000);
    assert_eq!(time.at(secs(1_000), true), 9_000);
    assert_eq!(
        time.at(secs(999), true),
        9_000,
        "a caller that arrives late"
    );
    assert_eq!(
        time.at(secs(1_000), true),
        9_000,
        "no second is counted twice"
    );
}
