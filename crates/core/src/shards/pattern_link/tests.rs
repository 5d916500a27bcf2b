//! Tests for the index of patterns, the backlog of a link, and the rules that a pattern leaves out.

use proptest::prelude::*;

use super::*;
use crate::testing::{durable, ephemeral, message, topic};

const SHARD: ShardId = ShardId(3);

fn pattern(text: &str) -> TopicPattern {
    text.parse().unwrap()
}

fn place(index: u64) -> ShardPlace {
    ShardPlace::default().advanced(index, None)
}

fn push(backlog: &mut Backlog, entry: u64, name: &str, count: u64) {
    let messages = (0..count).map(|n| message(Position::new(1, entry * 1_000 + n), "x"));
    backlog.push(place(entry), &topic(name), &Vec::from_iter(messages));
}

fn sent(backlog: &mut Backlog) -> Vec<String> {
    let describe = |event| match event {
        Followed::Start { at, .. } => format!("start {}", at.index),
        Followed::Run { items, through, .. } => format!("{} to {}", items.len(), through.index),
        Followed::Progress(places) => format!("at {}", places[0].1.index),
        Followed::Erased { through, .. } => format!("erased {through}"),
        Followed::Ended { .. } => "ended".to_owned(),
    };
    let events = backlog.take().map(|taken| taken.into_events(SHARD));
    events.into_iter().flatten().map(describe).collect()
}

#[test]
fn a_run_ends_only_between_entries() {
    let mut backlog = Backlog::new(place(4), None);
    push(&mut backlog, 5, "a", 300);
    push(&mut backlog, 5, "b", 1);
    push(&mut backlog, 7, "a", 2);
    assert_eq!(backlog.progress(place(8)), None);
    assert_eq!(sent(&mut backlog), ["start 4", "301 to 5", "2 to 7"]);
    assert_eq!(backlog.progress(place(8)), Some(place(8)));
    assert!(sent(&mut backlog).is_empty());
}

#[test]
fn new_messages_wait_for_the_catch_up() {
    let missed = Matched {
        entry: 3,
        topic: topic("a"),
        item: MatchedItem::Message(message(Position::new(1, 1), "x")),
    };
    for (found, expected) in [
        (
            Some((place(2), vec![missed])),
            ["start 2", "2 to 5", "erased 2"],
        ),
        (None, ["start 4", "1 to 5", "erased 2"]),
    ] {
        let mut backlog = Backlog::new(place(4), Some(place(2)));
        push(&mut backlog, 5, "a", 1);
        assert!(sent(&mut backlog).is_empty());
        backlog.release(place(4), found);
        assert_eq!(sent(&mut backlog), expected);
    }
}

#[test]
fn a_skip_drops_the_rest_of_its_entry_and_a_late_catch_up() {
    let mut backlog = Backlog::new(place(4), Some(place(2)));
    push(&mut backlog, 5, "a", 1);
    backlog.skip(place(5));
    push(&mut backlog, 5, "b", 1);
    backlog.release(place(4), Some((place(2), Vec::new())));
    push(&mut backlog, 6, "a", 1);
    assert_eq!(sent(&mut backlog), ["start 5", "1 to 6", "erased 5"]);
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
}

proptest! {
    #[test]
    fn the_index_finds_the_patterns_that_match(
        texts in prop::collection::vec(r"([ab$*]\.){0,3}[ab*>]", 0..20),
        name in r"([ab$]\.){0,3}[ab$]",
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
