//! Version 6: feature level 6 adds changes to a topic's own rules.

use fanfare_core::rule::RuleLayer;
use fanfare_core::shard::Command;
use fanfare_core::testing::retain as count;

use crate::log::{assert_log_matches_golden, begin, place};

#[test]
fn the_rules_of_a_single_topic_change() {
    let topic = || "orders".parse().unwrap();
    let set = |own, whole| Command::SetOwn {
        topic: topic(),
        own,
        whole,
    };
    let create = Command::Create {
        topic: topic(),
        own: count(5),
    };
    let orders = [("orders", "a"), ("orders", "b"), ("orders", "c")];
    let slow = RuleLayer {
        slow_lag: Some(9),
        ..RuleLayer::default()
    };
    let log = vec![
        ("begin", 0, begin(5)),
        ("set_level", 1_000, Command::SetLevel(6)),
        ("create", 2_000, create),
        ("place", 3_000, place(&orders)),
        ("set_one", 4_000, set(count(2), false)),
        ("set_another", 5_000, set(slow, false)),
        ("set_whole", 6_000, set(count(1), true)),
    ];
    let shard = assert_log_matches_golden("v6", log);
    let info = shard.get(&topic()).unwrap();
    assert_eq!((info.own, info.head.offset.0), (count(1), 3));
    assert_eq!(info.start, info.head);
}
