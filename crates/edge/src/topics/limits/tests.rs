use fanfare_core::level::OUTBOUND;
use fanfare_core::testing::{cluster_at, retain, retain_age, retain_bytes};

use super::*;

#[test]
fn push_after_needs_its_level_and_durable_topics() {
    let mut rules = PatternRules::default();
    rules.push_after = "0s".parse().ok();
    let check =
        |level, class| check(&cluster_at(level, 1, 1), None, class, &rules).map_err(|why| why.code);
    assert_eq!(check(OUTBOUND, Class::Durable), Ok(()));
    assert_eq!(check(ON_DISK, Class::Durable), Err(Code::NotReady));
    assert_eq!(
        check(OUTBOUND, Class::Ephemeral),
        Err(Code::InvalidArgument)
    );
}

#[test]
fn what_needs_history_on_disk_is_refused_with_the_command_that_enables_it() {
    let (mut last, mut large) = (PatternRules::default(), PatternRules::default());
    (last.retain_last, large.max_payload) = (Some(1), Some(1 << 20));
    let (old, new) = (cluster_at(ON_DISK - 1, 1, 1), cluster_at(ON_DISK, 1, 1));
    for rules in [last, large, retain_age(31 * 86_400).into()] {
        let why = check(&old, None, Class::Durable, &rules).unwrap_err();
        assert!(why.detail.contains("`fanfare cluster upgrade`"), "{why:?}");
        assert_eq!(check(&new, None, Class::Durable, &rules), Ok(()));
    }
    let why = check_defaults(&old, &retain(5)).unwrap_err();
    assert!(why.detail.contains("`fanfare cluster upgrade`"), "{why:?}");
    assert_eq!(check_defaults(&new, &retain(5)), Ok(()));
}

#[test]
fn durable_topics_are_limited_by_the_disk_and_ephemeral_ones_by_memory() {
    let mut view = cluster_at(ON_DISK, 1, 2);
    for node in view.nodes.values_mut() {
        (node.history_budget, node.history_disk) = (2 << 20, 8 << 30);
    }
    let check = |class, bytes| check(&view, None, class, &retain_bytes(bytes).into());
    assert_eq!(check(Class::Durable, 4 << 30), Ok(()));
    let why = check(Class::Durable, 5 << 30).unwrap_err().detail;
    assert!(why.contains("4 GiB") && why.contains("history.disk"));
    let why = check(Class::Ephemeral, 2 << 20).unwrap_err().detail;
    assert!(why.contains("1 MiB") && why.contains("history.budget"));
}

#[test]
fn an_end_and_state_need_their_levels_and_durable_topics() {
    let (mut ends, mut values) = (PatternRules::default(), PatternRules::default());
    ends.end_after = "30s".parse().ok();
    values.state = Some(fanfare_core::rule::StateRule::Own);
    let (old, new) = (cluster_at(OUTBOUND, 1, 1), cluster_at(ENDS, 1, 1));
    for rules in [&ends, &values] {
        assert_eq!(check(&new, None, Class::Durable, rules), Ok(()));
        assert!(check(&new, None, Class::Ephemeral, rules).is_err());
        let why = check(&old, None, Class::Durable, rules).unwrap_err();
        assert_eq!(why.code, Code::InvalidArgument);
        assert!(why.detail.contains("`fanfare cluster upgrade`"), "{why:?}");
    }
    ends.state = values.state;
    let why = check(&new, None, Class::Durable, &ends).unwrap_err();
    assert!(why.detail.contains("feature level 12"), "{why:?}");
    let newest = cluster_at(FINAL_VALUES, 1, 1);
    assert_eq!(check(&newest, None, Class::Durable, &ends), Ok(()));
}
