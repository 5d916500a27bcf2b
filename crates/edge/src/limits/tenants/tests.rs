use fanfare_core::code::Code;
use fanfare_core::quota::QuotaLimit;
use fanfare_core::testing::limits;

use super::*;

const START: Duration = Duration::from_secs(100);

fn tenant(name: &str, rate: u64) -> Tenant<'_> {
    let limits = limits(None, None, Some(QuotaLimit::Max(rate)));
    Tenant { name, limits }
}

/// Returns how many of 100 messages of this size are admitted at once.
fn burst(rates: &TenantRates, now: Duration, tenant: Tenant<'_>, bytes: usize) -> usize {
    let admit = |_: &u32| rates.admit(now, Some(tenant), bytes, || Ok(())).is_ok();
    (0..100).filter(admit).count()
}

#[test]
fn a_message_counts_once_for_each_started_4_kib() {
    for (bytes, expected) in [(0, 20), (4_096, 20), (4_097, 10), (1 << 20, 1)] {
        let rates = TenantRates::default();
        assert_eq!(burst(&rates, START, tenant("t.a", 10), bytes), expected);
        assert_eq!(burst(&rates, START, tenant("t.b", 10), 1), 20);
    }
}

#[test]
fn there_is_room_after_the_delay_of_a_refusal_or_once_the_rate_is_raised() {
    let (rates, slow) = (TenantRates::default(), tenant("t.a", 3));
    assert_eq!(burst(&rates, START, slow, 1), 6);
    let refusal = rates.admit(START, Some(slow), 1, || Ok(())).unwrap_err();
    assert_eq!(refusal.field.as_deref(), Some("quota.rate"));
    let later = START + Duration::from_millis(refusal.retry_after_ms.unwrap());
    assert_eq!(burst(&rates, later, slow, 1), 1);
    assert_eq!(burst(&rates, later, tenant("t.a", 4), 1), 8);
}

#[test]
fn a_message_that_one_limit_refuses_does_not_count_against_the_other() {
    let (rates, one) = (TenantRates::default(), tenant("t.a", 1));
    let refuse = || Err(Refusal::new(Code::RateLimited, "the subject"));
    assert!((0..9).all(|_| rates.admit(START, Some(one), 1, refuse).is_err()));
    assert_eq!(burst(&rates, START, one, 1), 2);
    let refusal = rates.admit(START, Some(one), 1, refuse).unwrap_err();
    assert!(refusal.detail.contains("`t.a`"), "{refusal:?}");
}

#[test]
fn tenants_that_publish_rarely_take_little_room_and_free_no_other() {
    let rates = TenantRates::default();
    assert_eq!(burst(&rates, START, tenant("t.large", 1), 1 << 20), 1);
    let mut now = START;
    for n in 0..10_000 {
        now += Duration::from_millis(1);
        let name = format!("t.{n}");
        let admitted = rates.admit(now, Some(tenant(&name, 100)), 1, || Ok(()));
        assert_eq!(admitted, Ok(()));
    }
    assert!(rates.0.lock().buckets.len() <= 2 * MIN_SWEEP);
    assert_eq!(burst(&rates, now, tenant("t.large", 1), 1), 0);
}
