use super::*;

/// Returns how many of `requests` fail at an endpoint that takes `capacity` items.
fn failures(limit: &mut BatchLimit, capacity: u32, requests: u32) -> u32 {
    let mut failures = 0;
    for _ in 0..requests {
        let sent = limit.items(1_000);
        if sent > capacity {
            failures += u32::from(limit.on_rejected(sent));
        } else {
            limit.on_accepted(sent, 1_000);
        }
    }
    failures
}

#[test]
fn a_lasting_limit_is_probed_ever_more_rarely_and_forgotten_once_it_is_gone() {
    let mut limit = BatchLimit::default();
    assert!(failures(&mut limit, 80, 1_000) <= 12);
    assert!(failures(&mut limit, 80, 1_000) <= 2);
    assert!(limit.items(1_000) >= 40);
    failures(&mut limit, 1_000, 5_000);
    assert!(!limit.is_reduced());
}

#[test]
fn an_outage_that_fails_single_items_too_leaves_no_limit() {
    let mut limit = BatchLimit::default();
    failures(&mut limit, 0, 20);
    assert_eq!(limit.items(1_000), 1);
    limit.on_accepted(1, 1_000);
    assert_eq!(limit.items(1_000), 1_000);
}
