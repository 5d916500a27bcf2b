use super::*;

#[test]
fn a_request_with_a_slow_clock_wins_its_second_round() {
    let (mut stamps, device) = (Stamps::default(), DeviceId::MIN);
    let first = stamp_above(0, 9_000, u64::MAX);
    assert_eq!(stamps.admit(device, first), Ok(()));
    assert_eq!(stamps.admit(device, first), Ok(()));
    assert_eq!(stamps.admit(device, stamp_above(0, 5, 0)), Err(first));
    let second = stamp_above(first, 5, 0);
    assert_eq!(stamps.admit(device, second), Ok(()));
    assert_eq!(stamps.admit(device, first), Err(second));
}

#[test]
fn only_recent_devices_are_remembered() {
    let id = |number: usize| DeviceId((number as u128).to_be_bytes());
    let mut stamps = Stamps::default();
    for number in 0..=2 * GENERATION {
        assert_eq!(stamps.admit(id(number), 2), Ok(()));
    }
    assert_eq!(stamps.admit(id(GENERATION), 1), Err(2));
    assert_eq!(stamps.admit(id(GENERATION - 1), 1), Ok(()));
}
