use super::*;

fn pattern(n: usize) -> TopicPattern {
    format!("t.{n}.>").parse().unwrap()
}

#[test]
fn an_unused_pattern_keeps_its_number_until_it_is_swept() {
    let (mut leases, second) = (Leases::new(10), Duration::from_secs(1));
    let first = leases.lease(&pattern(0), None).unwrap();
    leases.release(&pattern(0), Duration::ZERO);
    let again = leases.lease(&pattern(0), None).unwrap();
    assert_eq!((first.number, first.is_new), (1, true));
    assert_eq!((again.number, again.is_new), (1, false));
    assert!(leases.sweep(LINGER).is_empty());
    leases.release(&pattern(0), second);
    assert!(leases.sweep(LINGER).is_empty());
    assert_eq!(leases.sweep(LINGER + second), [1]);
    assert_eq!(leases.lease(&pattern(0), None).unwrap().number, 2);
}

#[test]
fn a_full_node_evicts_the_pattern_that_has_been_unused_for_longest() {
    let mut leases = Leases::new(3);
    for n in 0..3 {
        assert_eq!(leases.lease(&pattern(n), None).unwrap().evicted, None);
    }
    leases.release(&pattern(2), Duration::from_secs(1));
    leases.release(&pattern(0), Duration::from_secs(2));
    assert_eq!(leases.lease(&pattern(3), None).unwrap().evicted, Some(3));
    assert_eq!(leases.lease(&pattern(4), None).unwrap().evicted, Some(1));
    let refusal = leases.lease(&pattern(5), None).unwrap_err();
    assert_eq!((refusal.code, leases.count()), (Code::Overloaded, 3));
}

#[test]
fn a_pattern_counts_against_its_starter_until_the_last_subscriber_leaves() {
    // Half of this limit is too small to have a reserve.
    let mut leases = Leases::new(2 * SHARE - 1);
    let [anna, ben] = ["anna", "ben"].map(|name| Starter::Subject(name.into()));
    for n in 0..SHARE {
        leases.lease(&pattern(n), Some(&anna)).unwrap();
    }
    leases.lease(&pattern(0), Some(&ben)).unwrap();
    leases.release(&pattern(0), Duration::ZERO);
    let refusal = leases.lease(&pattern(99), Some(&anna)).unwrap_err();
    assert_eq!(refusal.code, Code::RateLimited);
    leases.release(&pattern(0), Duration::ZERO);
    assert!(leases.lease(&pattern(99), Some(&anna)).is_ok());
}

/// Starts patterns under a prefix until one is refused. Returns their number, and the refusal.
fn flood(leases: &mut Leases, prefix: &str, starter: Option<&Starter>) -> (usize, Refusal) {
    let refused = (0..1_000).find_map(|n| {
        let pattern = format!("{prefix}.{n}.>").parse().unwrap();
        Some((n, leases.lease(&pattern, starter).err()?))
    });
    refused.unwrap()
}

fn named(leases: &mut Leases) -> [Option<String>; 2] {
    leases.usage().map(|usage| usage.prefix)
}

#[test]
fn a_greedy_user_is_named_and_leaves_room_for_another_with_many_patterns() {
    let mut leases = Leases::new(160);
    let [anna, ben] = ["anna", "ben"].map(|name| Starter::Subject(name.into()));
    let (count, refusal) = flood(&mut leases, "t.noisy", Some(&anna));
    assert_eq!((count, refusal.code), (100, Code::RateLimited));
    assert_eq!(flood(&mut leases, "t.quiet", Some(&ben)).0, 10);
    assert_eq!(named(&mut leases), [None, Some("t.noisy".to_owned())]);
    for n in 0..count {
        leases.release(&format!("t.noisy.{n}.>").parse().unwrap(), Duration::ZERO);
    }
    assert_eq!(named(&mut leases), [None, None]);
}

#[test]
fn a_flood_without_a_share_stops_before_other_prefixes_and_api_keys() {
    let mut leases = Leases::new(160);
    let (count, refusal) = flood(&mut leases, "t.noisy", None);
    assert_eq!((count, refusal.code), (200, Code::Overloaded));
    assert!(refusal.detail.contains("`t.noisy`"), "{}", refusal.detail);
    assert_eq!(named(&mut leases), [Some("t.noisy".to_owned()), None]);
    assert_eq!(flood(&mut leases, "t.quiet", None).0, 20);
    assert_eq!(flood(&mut leases, "t.all", Some(&Starter::Key)).0, 40);
}
