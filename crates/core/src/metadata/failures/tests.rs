use super::*;

#[test]
fn occasional_failures_are_tolerated_and_rapid_ones_are_not() {
    let secs = Duration::from_secs;
    let mut failures = Failures::default();
    assert!((0..100).all(|minute| failures.record_and_should_restart(secs(12 * minute))));
    let mut failures = Failures::default();
    let tolerated = (0..10)
        .take_while(|at| failures.record_and_should_restart(secs(*at)))
        .count();
    assert_eq!(tolerated, Failures::MAX_FAILURES);
}

#[test]
fn an_outage_lasts_until_nothing_failed_for_a_while() {
    let secs = Duration::from_secs;
    let mut outage = Outage::new(secs(100));
    assert_eq!(outage.record_failure(secs(105)), secs(5));
    assert_eq!(outage.record_failure(secs(160)), secs(60));
    assert!(!outage.is_over(secs(219)) && outage.is_over(secs(220)));
    assert_eq!(outage.record_failure(secs(220)), secs(0));
}
