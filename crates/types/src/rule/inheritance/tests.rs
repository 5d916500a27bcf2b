use std::time::Duration;

use super::*;
use crate::rule::{PushAfter, RuleLayer};
use crate::testing::{ephemeral, retain, retain_age};

fn inheriting(layer: RuleLayer) -> PatternRules {
    PatternRules {
        inherit: Some(true),
        ..PatternRules::from(layer)
    }
}

fn table<const N: usize>(rows: [(&str, PatternRules); N]) -> RuleTable {
    let mut table = RuleTable::default();
    for (pattern, rules) in rows {
        assert!(table.put(pattern.parse().unwrap(), rules));
    }
    table
}

#[test]
fn each_topic_inherits_from_the_next_pattern_that_matches_it() {
    let table = table([
        (">", retain(7).into()),
        ("t.*.chat", retain(100_000).with(&retain_age(5)).into()),
        ("t.*.typing", ephemeral().into()),
        ("t.*.notes", inheriting(RuleLayer::default())),
        ("t.big.>", inheriting(retain_age(60))),
    ]);
    let of = |name: &str| {
        let rules = table.resolve(&name.parse().unwrap(), &RuleLayer::default());
        (rules.class, rules.retain_count, rules.retain_age.as_secs())
    };
    assert_eq!(of("t.big.chat"), (Class::Durable, 100_000, 60));
    assert_eq!(of("t.big.typing"), (Class::Ephemeral, 1_000, 60));
    assert_eq!(of("t.big.notes"), (Class::Durable, 7, 60));
    assert_eq!(of("t.small.chat"), (Class::Durable, 100_000, 5));
    let chat = "t.big.chat".parse().unwrap();
    let patterns = Vec::from_iter(table.patterns_of(&chat).map(TopicPattern::as_str));
    assert_eq!(patterns, ["t.big.>", "t.*.chat"]);
}

#[test]
fn the_rules_that_only_patterns_have_are_inherited_and_push_can_be_turned_off() {
    let time = Duration::from_secs(10);
    let wide = PatternRules {
        forget_after: Some(time),
        retain_last: Some(3),
        max_payload: Some(1 << 20),
        push_after: Some(PushAfter::Delay(time)),
        ..PatternRules::default()
    };
    let quiet = PatternRules {
        push_after: Some(PushAfter::Off),
        ..inheriting(RuleLayer::default())
    };
    let table = table([
        ("user.*", wide.clone()),
        ("user.anna", inheriting(RuleLayer::default())),
        ("user.bot", quiet),
    ]);
    let [anna, bot] = ["user.anna", "user.bot"].map(|name| name.parse::<TopicName>().unwrap());
    assert_eq!(table.rules_of(&anna), Some(wide));
    assert_eq!(table.push_after(&anna), Some(time));
    assert_eq!((table.push_after(&bot), table.retain_last(&bot)), (None, 3));
}

#[test]
fn only_a_pattern_that_inherits_needs_the_new_level() {
    let mut rules = inheriting(retain(1));
    assert_eq!(rules.level(), 11);
    assert_eq!(rules.to_string(), "retain-count 1, inherit true");
    rules.inherit = Some(false);
    assert_eq!(rules.level(), 1);
    assert_eq!(rules.normalized(), PatternRules::from(retain(1)));
}

#[test]
fn a_new_pattern_hides_a_less_specific_one_that_applies_to_only_some_of_its_topics() {
    let table = table([
        (">", retain(1).into()),
        ("t.*.chat", retain(2).into()),
        ("t.own.>", retain(3).into()),
    ]);
    let hidden = |new: &str| {
        let found = table.hidden_by(&new.parse().unwrap());
        found.map(TopicPattern::as_str)
    };
    assert_eq!(hidden("t.big.>"), Some("t.*.chat"));
    for harmless in ["t.big.chat", "t.big.notes", "t.>", "t.own.*", "t.own.>"] {
        assert_eq!(hidden(harmless), None, "{harmless}");
    }
}

#[test]
fn a_new_pattern_that_must_not_inherit_copies_what_the_wider_one_inherits() {
    let table = table([
        ("t.>", retain(9).into()),
        ("t.big.>", inheriting(RuleLayer::default())),
    ]);
    let typed = PatternRules {
        inherit: Some(false),
        ..PatternRules::default()
    };
    let (rules, _) = typed.merged(&"t.big.chat".parse().unwrap(), table.rows());
    assert_eq!(rules, PatternRules::from(retain(9)));
}

#[test]
fn a_topic_inherits_an_end_and_state_only_if_one_pattern_has_both() {
    use crate::rule::StateRule;
    let mut table = RuleTable::default();
    let ends = PatternRules {
        end_after: "30s".parse().ok(),
        ..PatternRules::default()
    };
    let values = PatternRules {
        state: Some(StateRule::Shared),
        inherit: Some(true),
        ..PatternRules::default()
    };
    assert!(table.put("run.>".parse().unwrap(), ends));
    assert!(table.put("run.index".parse().unwrap(), values));
    let rules = |name: &str| {
        let name: TopicName = name.parse().unwrap();
        (table.end_after(&name).is_some(), table.state(&name))
    };
    assert_eq!(rules("run.1"), (true, StateRule::Off));
    assert_eq!(rules("run.index"), (false, StateRule::Shared));
}

#[test]
fn patterns_override_an_end_and_state_separately_above_one_that_has_both() {
    use crate::rule::StateRule::{Own, Shared};
    let mut table = RuleTable::default();
    for (pattern, end_after, state) in [
        ("lot.>", "30s", Some(Shared)),
        ("lot.sealed.*", "", Some(Own)),
        ("lot.sealed.7", "60s", None),
    ] {
        let rules = PatternRules {
            end_after: end_after.parse().ok(),
            state,
            inherit: Some(true),
            ..PatternRules::default()
        };
        assert!(table.put(pattern.parse().unwrap(), rules));
    }
    let rules = |name: &str| {
        let name: TopicName = name.parse().unwrap();
        (
            table.end_after(&name).unwrap().as_secs(),
            table.state(&name),
        )
    };
    assert_eq!(rules("lot.sealed.1"), (30, Own));
    assert_eq!(rules("lot.sealed.7"), (60, Own));
}
