use super::*;
use crate::testing::id;

const DAY_MS: u64 = 86_400_000;

/// Returns the days of the snapshots that stay on day 10.
fn kept(days: &[u64], last: usize, within_days: Option<u64>) -> Vec<u64> {
    let within = within_days.map(|days| Duration::from_millis(days * DAY_MS));
    let snapshots: Vec<_> = days.iter().map(|day| id(day * DAY_MS)).collect();
    let kept = Keep { last, within }.select(&snapshots, 10 * DAY_MS);
    kept.iter().map(|id| id.started_ms() / DAY_MS).collect()
}

#[test]
fn a_snapshot_stays_if_either_rule_selects_it() {
    let days = [1, 5, 7, 8, 9];
    assert_eq!(kept(&days, 2, None), [8, 9]);
    assert_eq!(kept(&days, 0, Some(3)), [7, 8, 9]);
    assert_eq!(kept(&days, 2, Some(3)), [7, 8, 9]);
    assert_eq!(kept(&days, 4, Some(3)), [5, 7, 8, 9]);
    assert_eq!(kept(&days, 99, None), days);
    assert_eq!(kept(&days, 0, Some(99)), days);
}

#[test]
fn the_newest_snapshot_always_stays() {
    assert_eq!(kept(&[1, 2], 0, None), [2]);
    assert_eq!(kept(&[1, 2], 0, Some(0)), [2]);
    assert!(kept(&[], 1, Some(1)).is_empty());
}

#[test]
fn a_snapshot_from_the_future_displaces_no_other() {
    assert_eq!(kept(&[8, 9, 400], 1, None), [9, 400]);
    assert_eq!(kept(&[300, 400], 1, None), [300, 400]);
}
