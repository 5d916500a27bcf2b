use super::*;

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn the_rate_does_not_depend_on_when_publishing_began() {
    let (mut young, mut old) = (Recent::default(), Recent::default());
    for second in 0..600 {
        for _ in 0..20 {
            old.note(at(second), 100);
        }
    }
    for second in 595..600 {
        for _ in 0..20 {
            young.note(at(second), 100);
        }
    }
    let (old, young) = (old.pace(at(600)), young.pace(at(600)));
    assert_eq!((old.per_second(), old.over), ((20.0, 2_000.0), at(60)));
    assert_eq!((young.per_second(), young.over), ((20.0, 2_000.0), at(5)));
    assert_eq!(old.and(young).messages, 1_300);
}

#[test]
fn samples_older_than_a_minute_are_dropped() {
    let mut recent = Recent::default();
    assert!(recent.is_quiet(at(5)));
    recent.note(at(5), 7);
    assert_eq!(recent.pace(at(65)).messages, 1);
    assert!(!recent.is_quiet(at(69)));
    assert_eq!(recent.pace(at(70)), Pace::default());
    recent.note(at(100_000), 7);
    let pace = recent.pace(at(100_001));
    assert_eq!((pace.messages, pace.over), (1, at(1)));
}
