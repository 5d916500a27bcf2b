use super::*;

const START: Duration = Duration::ZERO;

#[test]
fn a_pin_ends_a_minute_after_its_last_use() {
    let (mut pins, used) = (Pins::default(), Duration::from_secs(59));
    assert!(pins.open(1, "read", START) && pins.open(2, "abandoned", START));
    pins.expire(used, false, |_| true);
    assert_eq!(pins.touch(1, used), Some(&"read"));
    pins.expire(IDLE_TIMEOUT, false, |_| true);
    assert_eq!(pins.touch(2, IDLE_TIMEOUT), None);
    assert!(!pins.is_empty());
    pins.expire(used + IDLE_TIMEOUT, false, |_| true);
    assert!(pins.is_empty());
}

#[test]
fn a_low_disk_ends_only_the_pins_that_keep_space() {
    let mut pins = Pins::default();
    assert!(pins.open(1, "current", START) && pins.open(2, "replaced", START));
    pins.expire(START, true, |files| *files == "replaced");
    assert_eq!([1, 2].map(|n| pins.release(n)), [Some("current"), None]);
}

#[test]
fn a_pin_beyond_the_limit_is_refused_until_another_is_released() {
    let mut pins = Pins::default();
    assert!((0..MAX_PINS as u64).all(|number| pins.open(number, number, START)));
    assert!(!pins.open(99, 99, START));
    assert_eq!(pins.release(0), Some(0));
    assert!(pins.open(99, 99, START));
}
