//! Version 5: feature level 5 adds forgotten topics, and `forget_after` in patterns.

use std::time::Duration;

use fanfare_core::rule::{PatternRules, RuleTable};
use fanfare_core::shard::Command;
use fanfare_core::testing::retain;
use fanfare_core::view;
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored;

use crate::log::{assert_log_matches_golden, begin, place};
use crate::values;

const HOUR: u64 = 3_600_000;

fn rules() -> PatternRules {
    PatternRules::new(retain(3), Some(Duration::from_secs(7_200)))
}

#[test]
fn topics_are_forgotten_and_recreated() {
    let mut table = RuleTable::default();
    table.version = 9;
    assert!(table.put("user.*".parse().unwrap(), rules()));
    let users = [
        ("user.1", "a"),
        ("user.2", "b"),
        ("user.1", "c"),
        ("news", "d"),
    ];
    let log = vec![
        ("begin", 0, begin(4)),
        ("set_rules", 1_000, Command::SetRules(table)),
        ("place", 2_000, place(&users)),
        ("set_level", 3_000, Command::SetLevel(5)),
        ("place_after", 4_000, place(&[("user.3", "e")])),
        ("tick_ages", HOUR + 5_000, Command::Tick),
        ("tick_forgets", 3 * HOUR, Command::Tick),
        ("place_back", 3 * HOUR + 1_000, place(&[("user.1", "f")])),
    ];
    let shard = assert_log_matches_golden("v5", log);
    assert_eq!((shard.topic_count(), shard.remnant_count()), (2, 2));
}

#[test]
fn a_pattern_says_when_its_topics_are_forgotten() {
    let command = view::Command::PutPattern {
        pattern: "user.*".parse().unwrap(),
        rules: rules(),
    };
    let bytes = stored::encode_view_command(&command);
    let now = Values::from([("put_pattern".to_owned(), bytes.to_vec())]);
    assert_eq!(values("v5", "view_commands.txt", &now), now);
    assert_eq!(stored::decode_view_command(&bytes).unwrap(), command);
}
