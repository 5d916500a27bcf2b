use super::*;

#[test]
fn frequent_events_are_throttled() {
    let throttle = LogThrottle::every(Duration::from_secs(1));
    let passed = (0..35).filter(|tenth| throttle.is_due(Duration::from_millis(tenth * 100)));
    assert_eq!(passed.collect::<Vec<_>>(), [0, 10, 20, 30]);
}
