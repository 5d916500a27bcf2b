use super::*;
use crate::rule::{PatternRules, RuleLayer};

fn table(rows: &[(&str, Option<Class>)]) -> RuleTable {
    let mut table = RuleTable::default();
    for (pattern, class) in rows {
        let layer = RuleLayer {
            class: *class,
            ..RuleLayer::default()
        };
        assert!(table.put(pattern.parse().unwrap(), layer));
    }
    table
}

#[test]
fn only_a_pattern_that_overlaps_an_ephemeral_one_can_end_its_streams() {
    let live = Some(Class::Ephemeral);
    let old = table(&[("live.>", live), ("news", None)]);
    let ended = |rows: &[(&str, Option<Class>)]| may_end_streams(&old, &table(rows));
    assert!(!ended(&[("live.>", live), ("news", None)]));
    assert!(!ended(&[
        ("live.>", live),
        ("chat.*", None),
        ("live", None)
    ]));
    assert!(!ended(&[("live.>", live), ("news", live)]));
    assert!(ended(&[("live.>", None)]));
    assert!(ended(&[]));
    assert!(ended(&[
        ("live.>", live),
        ("news", None),
        ("live.a.b", None)
    ]));
    assert!(ended(&[("live.>", live), ("news", None), ("*.a", None)]));
}

#[test]
fn a_pattern_ends_streams_only_once_it_stops_inheriting_their_class() {
    let live = ("*.typing", Some(Class::Ephemeral));
    let (mut inheriting, mut rules) = (table(&[live]), PatternRules::default());
    rules.inherit = Some(true);
    assert!(inheriting.put("big.>".parse().unwrap(), rules));
    assert!(!may_end_streams(&table(&[live]), &inheriting));
    assert!(may_end_streams(
        &inheriting,
        &table(&[live, ("big.>", None)])
    ));
}
