use super::*;

const RATE: Rate = Rate {
    per_second: 10,
    burst: 3,
};

fn at(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[test]
fn a_burst_is_followed_by_the_rate() {
    let mut buckets = Buckets::default();
    let mut take = |ms| buckets.take(at(ms), RATE, &1, 1);
    for _ in 0..3 {
        assert_eq!(take(0), Ok(()));
    }
    assert_eq!(take(0), Err(at(100)));
    assert_eq!(take(60), Err(at(40)));
    assert_eq!(take(100), Ok(()));
    assert!(take(100).is_err());
    for _ in 0..3 {
        assert_eq!(take(5_000), Ok(()), "the bucket refills while idle");
    }
    assert!(take(5_000).is_err());
}

#[test]
fn a_request_larger_than_the_burst_is_paid_off_later() {
    let mut buckets = Buckets::default();
    let mut take = |ms, count| buckets.take(at(ms), RATE, &1, count);
    assert_eq!(take(0, 20), Ok(()));
    assert_eq!(take(1_000, 1), Err(at(800)));
    assert_eq!(take(1_800, 1), Ok(()));
    assert_eq!(take(1_800, 20), Err(at(300)));
}

#[test]
fn a_full_table_evicts_idle_clients_and_then_shares_a_bucket() {
    let mut buckets = Buckets::default();
    let max_keys = Buckets::<usize>::MAX_KEYS;
    for n in 0..max_keys {
        buckets.take(at(2_000), RATE, &n, 1).unwrap();
    }
    for n in 0..3 {
        buckets.take(at(2_000), RATE, &(max_keys + n), 1).unwrap();
    }
    assert!(buckets.take(at(2_000), RATE, &(max_keys + 9), 1).is_err());
    assert_eq!(buckets.rows.len(), max_keys);
    buckets.take(at(4_000), RATE, &(max_keys + 9), 1).unwrap();
    assert_eq!(buckets.rows.len(), 1);
}
