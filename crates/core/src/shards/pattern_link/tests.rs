//! Tests for the index of patterns, links to older leaders, and the rules that a pattern leaves out.

use proptest::prelude::*;

use super::*;
use crate::testing::{durable, ephemeral, topic};

const FOLLOW: Follow = Follow {
    shard: ShardId(3),
    after: None,
};

fn pattern(text: &str) -> TopicPattern {
    text.parse().unwrap()
}

fn adding(first: u64, texts: &[&str], shards: Vec<Follow>) -> FollowUpdate {
    FollowUpdate {
        removed: Vec::new(),
        added: (first..).zip(texts.iter().copied().map(pattern)).collect(),
        shards,
    }
}

#[test]
fn a_link_to_an_older_leader_is_as_narrow_as_its_patterns_allow() {
    for (texts, expected) in [
        (&["t.a.*"][..], "t.a.*"),
        (&["t.a.>", "t.b.>"], "t.*.>"),
        (&["t.a.paid", "t.*.paid", "t.b.paid"], "t.*.paid"),
        (&["t.a.*", "t.a"], "t.>"),
        (&["t", "u.*"], ">"),
    ] {
        let mut link = WideLink::default();
        assert_eq!(link.update(adding(1, texts, vec![])), Some(vec![]));
        assert_eq!(link.pattern(), None);
        assert_eq!(
            link.update(adding(9, &[], vec![FOLLOW])),
            Some(vec![FOLLOW])
        );
        assert_eq!(link.pattern(), Some(&pattern(expected)));
    }
}

#[test]
fn a_link_to_an_older_leader_closes_only_for_a_pattern_that_it_does_not_cover() {
    let mut link = WideLink::default();
    link.update(adding(1, &["t.a.>", "t.b.>"], vec![FOLLOW]));
    assert!(link.update(adding(3, &["t.c.*"], vec![])).is_some());
    assert!(link.update(adding(4, &["u.>"], vec![])).is_none());
}

#[test]
fn a_pattern_leaves_out_the_ephemeral_rules_that_apply_to_it() {
    let mut rules = RuleTable::default();
    assert!(rules.put(pattern("live.>"), ephemeral()));
    assert!(rules.put(pattern("live.kept.>"), durable()));
    assert!(rules.put(pattern("chat.*.typing"), ephemeral()));
    let of = |text| leaves_out(&rules, &pattern(text));
    assert_eq!(of("chat.>"), [pattern("chat.*.typing")]);
    assert_eq!(of("live.a.*"), [pattern("live.>")]);
    assert_eq!(of(">").len(), 2);
    assert!(of("chat.*").is_empty() && of("live.kept.*").is_empty());
    let mut inheriting = crate::rule::PatternRules::default();
    inheriting.inherit = Some(true);
    assert!(rules.put(pattern("live.a.>"), inheriting));
    let left_out = leaves_out(&rules, &pattern("live.a.*"));
    assert_eq!(left_out, [pattern("live.>")]);
}

proptest! {
    #[test]
    fn the_index_finds_the_patterns_that_match(
        texts in prop::collection::vec(r"([a-f$*]\.){0,2}[a-f*>]", 0..60),
        name in r"([a-f$]\.){0,3}[a-f$]",
    ) {
        let (mut index, name) = (PatternIndex::default(), topic(&name));
        for (number, text) in texts.iter().enumerate() {
            index.edit(&pattern(text), |values| values.push(number));
        }
        for (first, text) in texts.iter().enumerate() {
            let mut found = Vec::new();
            index.visit(&name, |number| found.push(*number));
            found.sort_unstable();
            let expected = (first..texts.len()).filter(|at| pattern(&texts[*at]).matches(&name));
            prop_assert_eq!(found, Vec::from_iter(expected));
            index.edit(&pattern(text), |values| values.retain(|number| *number != first));
        }
        prop_assert!(index.is_empty());
    }
}
