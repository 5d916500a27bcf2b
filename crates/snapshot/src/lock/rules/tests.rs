use super::*;

fn minute(minute: u64) -> Moment {
    Moment {
        monotonic: Duration::from_secs(minute * 60),
        wall_ms: minute * 60_000,
    }
}

#[test]
fn only_two_creates_share_a_repository_until_a_lock_expires() {
    let excluded = |holder, age| {
        let path = String::new();
        let other = OtherLock { path, holder, age };
        [Holder::Create, Holder::Prune].map(|own| other.excludes(own))
    };
    let young = EXPIRY - Duration::from_millis(1);
    assert_eq!(excluded(Some(Holder::Create), young), [false, true]);
    assert_eq!(excluded(Some(Holder::Prune), young), [true, true]);
    assert_eq!(excluded(None, young), [true, true]);
    for holder in [Some(Holder::Create), Some(Holder::Prune), None] {
        assert_eq!(excluded(holder, EXPIRY), [false, false]);
    }
}

#[test]
fn the_age_of_a_lock_is_by_the_clock_of_the_store_if_it_has_one() {
    let written = |by_store_ms, by_writer_ms| Written {
        by_store_ms,
        by_writer_ms,
    };
    let own = written(Some(9_000), Some(9_000));
    let age = |other| own.since(other).as_secs();
    assert_eq!(age(written(Some(8_000), Some(0))), 1);
    assert_eq!(age(written(None, Some(2_000))), 7);
    assert_eq!(age(written(Some(20_000), None)), 0);
    assert_eq!(age(Written::default()), 0);
}

#[test]
fn a_holder_stops_after_five_failures_in_a_row() {
    let four_failures = |lease: Lease| (0..4).fold(lease, |lease, _| lease.failed());
    let lease = four_failures(Lease::new(minute(0)));
    assert!(lease.is_valid(minute(4)));
    assert!(!lease.failed().is_valid(minute(5)));
    let lease = four_failures(lease.renewed(minute(5), minute(5)));
    assert!(lease.is_valid(minute(9)));
}

#[test]
fn a_holder_that_was_paused_stops_before_its_lock_expires_and_for_good() {
    let lease = Lease::new(minute(0));
    assert!(lease.is_valid(minute(7)) && !lease.is_valid(minute(9)));
    assert!(!lease.renewed(minute(1), minute(9)).is_valid(minute(9)));
    let after_sleep = Moment {
        monotonic: Duration::ZERO,
        ..minute(9)
    };
    assert!(!lease.is_valid(after_sleep));
}
