//! Version 11: feature level 11 adds the rule `inherit`, and with it a stored `push_after` of `off`.

use std::time::Duration;

use fanfare_core::name::TopicPattern;
use fanfare_core::rule::{PatternRules, PushAfter, RuleTable};
use fanfare_core::shard::Command;
use fanfare_core::testing::{retain, retain_age, topic};
use fanfare_core::view;

use crate::log::{assert_log_matches_golden, assert_view_matches_golden, begin, bootstrap, place};

/// Returns the name, pattern and rules of one pattern for all tenants, and of two that inherit.
fn patterns() -> [(&'static str, TopicPattern, PatternRules); 3] {
    let mut all = PatternRules::new(retain(2), None);
    all.push_after = Some(PushAfter::Delay(Duration::from_secs(10)));
    let mut longer = PatternRules::new(retain_age(86_400), None);
    longer.inherit = Some(true);
    let mut silent = PatternRules::default();
    (silent.inherit, silent.push_after) = (Some(true), Some(PushAfter::Off));
    [
        ("base", "t.*.chat".parse().unwrap(), all),
        ("inherit", "t.big.>".parse().unwrap(), longer),
        ("push_off", "t.acme.>".parse().unwrap(), silent),
    ]
}

#[test]
fn the_view_keeps_inherit_and_an_overridden_push_after() {
    let mut commands = vec![("bootstrap", view::Command::Bootstrap(bootstrap(11, 1, 1)))];
    for (name, pattern, rules) in patterns() {
        commands.push((name, view::Command::PutPattern { pattern, rules }));
    }
    assert_view_matches_golden("v11/inherit", commands);
}

#[test]
fn the_same_log_gives_the_same_inherited_rules() {
    let mut table = RuleTable::default();
    table.version = 1;
    for (_, pattern, rules) in patterns() {
        assert!(table.put(pattern, rules));
    }
    let messages = ["a", "b", "c"].map(|payload| ("t.big.chat", payload));
    let log = vec![
        ("begin", 0, begin(11)),
        ("set_rules", 1_000, Command::SetRules(table)),
        ("place", 2_000, place(&messages)),
    ];
    let shard = assert_log_matches_golden("v11/inherit", log);
    let rules = shard.rules_of(&topic("t.big.chat"));
    assert_eq!(rules.retain_count, 2);
    assert_eq!(rules.retain_age, Duration::from_secs(86_400));
}
