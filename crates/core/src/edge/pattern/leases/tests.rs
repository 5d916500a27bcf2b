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
    let mut leases = Leases::new(2 * SHARE);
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
