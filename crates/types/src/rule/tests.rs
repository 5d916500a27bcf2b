//! Tests of how the layers of rules combine.

use super::*;
use crate::testing::{retain, retain_age};

#[test]
fn the_most_specific_pattern_wins_and_create_wins_over_it() {
    let mut table = RuleTable::default();
    assert!(table.put(">".parse().unwrap(), retain(1)));
    assert!(table.put("chat.*".parse().unwrap(), retain(2)));
    assert!(table.put("chat.7".parse().unwrap(), retain(3)));
    let resolved =
        |topic: &str, own: &RuleLayer| table.resolve(&topic.parse().unwrap(), own).retain_count;
    assert_eq!(resolved("news", &RuleLayer::default()), 1);
    assert_eq!(resolved("chat.8", &RuleLayer::default()), 2);
    assert_eq!(resolved("chat.7", &RuleLayer::default()), 3);
    assert_eq!(resolved("chat.7", &retain(4)), 4);
    assert_eq!(resolved("$sys", &RuleLayer::default()), 1_000);
}

#[test]
fn a_pattern_sets_the_idle_expiry_of_its_topics_until_its_rules_are_replaced() {
    let days = |days: u64| Duration::from_secs(days * DAY);
    let mut table = RuleTable::default();
    let after = |table: &RuleTable, topic: &str| table.forget_after(&topic.parse().unwrap());
    let put = |table: &mut RuleTable, pattern: &str, time: Option<Duration>| {
        let rules = PatternRules::new(retain(5), time);
        assert!(table.put(pattern.parse().unwrap(), rules));
    };
    assert_eq!(after(&table, "user.7"), days(7));
    put(&mut table, "user.*", Some(days(30)));
    put(&mut table, "user.8", None);
    assert_eq!(after(&table, "user.7"), days(30));
    assert_eq!(after(&table, "user.8"), days(7), "the most specific rules");
    let configured = table.patterns().find(|(of, _)| of.as_str() == "user.*");
    assert_eq!(
        configured.unwrap().1,
        PatternRules::new(retain(5), Some(days(30)))
    );
    assert!(table.put("user.*".parse().unwrap(), retain(6)));
    assert_eq!(after(&table, "user.7"), days(7));
    put(&mut table, "user.*", Some(days(30)));
    assert!(table.remove(&"user.*".parse().unwrap()));
    assert_eq!(after(&table, "user.7"), days(7));
    let never = PatternRules::new(RuleLayer::default(), Some(days(3_651)));
    assert_eq!(never.check(65_536).unwrap_err().rule, "forget_after");
}

#[test]
fn the_defaults_are_below_patterns_and_apply_only_to_durable_topics() {
    let mut table = RuleTable {
        defaults: retain_age(7 * DAY).with(&retain(9)),
        ..RuleTable::default()
    };
    let ephemeral = RuleLayer {
        class: Some(Class::Ephemeral),
        ..RuleLayer::default()
    };
    assert!(table.put("chat.*".parse().unwrap(), retain(2)));
    assert!(table.put("typing.*".parse().unwrap(), ephemeral.clone()));
    let limits = |rules: Rules| (rules.retain_count, rules.retain_age.as_secs());
    let of = |name: &str, own| limits(table.resolve(&name.parse().unwrap(), own));
    let none = RuleLayer::default();
    assert_eq!(of("news", &none), (9, 7 * DAY));
    assert_eq!(of("chat.7", &none), (2, 7 * DAY));
    assert_eq!(of("typing.7", &none), (1_000, 3_600));
    assert_eq!(of("news", &ephemeral), (1_000, 3_600));
    let older = table.resolve_as(Class::Durable, &"typing.7".parse().unwrap(), &none);
    assert_eq!(limits(older), (9, 7 * DAY), "it is older than its pattern");
}

#[test]
fn large_payloads_are_for_those_who_may_publish_to_a_topic_of_their_pattern() {
    let mut table = RuleTable::default();
    let large = PatternRules {
        max_payload: Some(1 << 20),
        ..PatternRules::default()
    };
    assert!(table.put("*.files.>".parse().unwrap(), large));
    let is_allowed = |granted: &str| {
        let granted: TopicPattern = granted.parse().unwrap();
        table.largest_payload(|of| of.overlaps(&granted)).is_some()
    };
    for granted in [">", "anna.>", "anna.*.7", "anna.files.7.8"] {
        assert!(is_allowed(granted), "{granted}");
    }
    for granted in ["anna.*", "anna.files", "*.chat.>", "$sys.>"] {
        assert!(!is_allowed(granted), "{granted}");
    }
}

#[test]
fn setting_one_rule_leaves_the_others() {
    let age = |hours: u64| retain_age(hours * 3_600);
    let both = |n, hours| retain(n).with(&age(hours));
    let configured = [
        (">".parse().unwrap(), retain(9).into()),
        ("audit.>".parse().unwrap(), retain(50_000).into()),
    ];
    let set = |pattern: &str| {
        let rules = PatternRules::from(age(24));
        let (whole, from) = rules.merged(&pattern.parse().unwrap(), &configured);
        (whole.rules, from.map(TopicPattern::as_str))
    };
    assert_eq!(set("audit.>"), (both(50_000, 24), None));
    assert_eq!(set("audit.a"), (both(50_000, 24), Some("audit.>")));
    assert_eq!(set("news"), (both(9, 24), Some(">")));
    assert_eq!(set("$sys.a"), (age(24), None));
    assert!(both(1, 1).overlaps(&age(2)) && !retain(1).overlaps(&age(2)));
}

#[test]
fn a_time_below_a_second_or_a_little_too_long_is_refused() {
    let (ms, day) = (Duration::from_millis(1), Duration::from_secs(86_400));
    let second = Duration::from_secs(1);
    let keys = |age| RuleLayer {
        dedup_age: Some(age),
        ..RuleLayer::default()
    };
    let messages = |age| RuleLayer {
        retain_age: Some(age),
        ..RuleLayer::default()
    };
    for bad in [second - ms, day + ms] {
        let why = keys(bad).check(65_536).unwrap_err();
        assert_eq!((why.rule, why.low, why.high), ("dedup_age", 1, 86_400));
    }
    for bad in [second - ms, 3_650 * day + ms] {
        let why = messages(bad).check(65_536).unwrap_err();
        assert_eq!(why.rule, "retain_age");
    }
    for good in [second, second + ms, day] {
        assert_eq!(keys(good).check(65_536), Ok(()));
        assert_eq!(messages(good).check(65_536), Ok(()));
    }
}

#[test]
fn push_after_has_a_range_and_a_narrower_pattern_can_turn_it_off() {
    let after = |text: &str| PatternRules {
        push_after: Some(text.parse().unwrap()),
        ..PatternRules::default()
    };
    assert_eq!(after("0s").to_string(), "push-after 0s");
    assert_eq!(after("1h").check(65_536), Ok(()));
    let too_long = after("61m").check(65_536).unwrap_err().to_string();
    assert_eq!(too_long, "`push_after` must be from 0 s to 1 h");
    assert_eq!((after("0s").level(), after("off").level()), (10, 1));

    let (mut table, quiet) = (RuleTable::default(), "user.bot".parse().unwrap());
    assert!(table.put("user.*".parse().unwrap(), after("10s")));
    let (inherited, _) = PatternRules::default().merged(&quiet, table.rows());
    assert_eq!(inherited, after("10s"));
    let (off, _) = after("off").merged(&quiet, table.rows());
    assert_eq!(off, PatternRules::default());
    assert!(table.put(quiet, off));
    let delays = ["user.anna", "user.bot"].map(|name| table.push_after(&name.parse().unwrap()));
    assert_eq!(delays, [Some(Duration::from_secs(10)), None]);
}
