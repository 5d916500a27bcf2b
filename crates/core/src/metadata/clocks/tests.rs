use super::*;

const DAY: i64 = 86_400_000;

fn clocks(ahead: &[i64]) -> BTreeMap<NodeId, i64> {
    (1..).map(NodeId).zip(ahead.iter().copied()).collect()
}

#[test]
fn every_node_finds_the_same_skewed_clock() {
    let by_a_right_one = offsets_from_median(&clocks(&[0, 40, 3 * DAY]));
    let by_the_wrong_one = offsets_from_median(&clocks(&[-3 * DAY - 40, -3 * DAY, 0]));
    for seen in [by_a_right_one, by_the_wrong_one] {
        assert_eq!(off(&BTreeSet::new(), &seen), BTreeSet::from([NodeId(3)]));
        assert!(seen[&NodeId(3)].abs_diff(3 * DAY) < 100, "{seen:?}");
    }
}

#[test]
fn of_two_clocks_the_one_ahead_is_reported() {
    for two in [clocks(&[0, DAY]), clocks(&[-DAY, 0])] {
        let seen = offsets_from_median(&two);
        assert_eq!(off(&BTreeSet::new(), &seen), BTreeSet::from([NodeId(2)]));
    }
    assert_eq!(offsets_from_median(&BTreeMap::new()), BTreeMap::new());
}

#[test]
fn a_clock_at_the_limit_does_not_flap() {
    let off = |known: &[u64], ms| {
        let known = known.iter().copied().map(NodeId).collect();
        !off(&known, &clocks(&[0, 0, ms])).is_empty()
    };
    assert!(!off(&[], 999) && off(&[], 1_000) && off(&[], -1_000));
    assert!(off(&[3], 999) && !off(&[3], 499));
}
