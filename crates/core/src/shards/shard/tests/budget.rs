//! Tests of a shard that exceeds its share. Trimming frees enough but no more than needed, is the
//! same on every replica, and costs time in proportion to what is dropped.

use proptest::prelude::*;

use super::random::any_log;
use super::*;

/// Returns the bytes that are still readable.
fn retained(shard: &Shard) -> u64 {
    let frozen = shard.freeze();
    let records = frozen.dump().flat_map(|topic| topic.records);
    records.map(|record| record.message.content.cost()).sum()
}

/// Returns the command that the leader proposes while the shard retains more than `max_bytes`.
fn trim(shard: &Shard, max_bytes: u64) -> Option<Command> {
    shard.trim_for(max_bytes, max_bytes)
}

proptest! {
    #[test]
    fn trims_lead_to_the_share_and_replicas_stay_equal(
        mut log in any_log(),
        share in 0_u64..6_000,
        level in 3_u32..=4,
    ) {
        // A lower feature level is that of a cluster with older binaries.
        log[0].command = begin(level);
        let mut leader = Shard::new(SHARDS);
        for (n, entry) in log.iter().enumerate() {
            leader.apply(at(n), entry);
            prop_assert_eq!(leader.bytes(), retained(&leader));
        }
        let blocks: Vec<Block> = leader.freeze().collect();
        let mut follower = Shard::restore(SHARDS, blocks).unwrap();
        let mut index = log.len();
        while let Some(command) = trim(&leader, share) {
            prop_assert_eq!(matches!(command, Command::TrimTo(_)), level == 4);
            let before = leader.bytes();
            let entry = Entry { running_ms: leader.running_ms(), command };
            let result = leader.apply(at(index), &entry);
            prop_assert_eq!(result, follower.apply(at(index), &entry));
            index += 1;
            prop_assert!(leader.bytes() < before);
            prop_assert_eq!(leader.bytes(), retained(&leader));
        }
        prop_assert!(leader.bytes() <= share);
        prop_assert_eq!(leader.chain(), follower.chain());
        prop_assert_eq!(leader.bytes(), follower.bytes());
        let rows = |shard: &Shard| shard.freeze().collect::<Vec<Block>>();
        prop_assert_eq!(rows(&leader), rows(&follower));
    }
}

/// Returns a shard with `topics` topics of one message each, and a few more in one of them.
fn crowd(topics: u64) -> World {
    let mut world = World::in_memory();
    for n in 0..topics {
        world
            .later(1)
            .publish(&format!("user.{}", (n * 7_919) % topics));
    }
    world
}

#[test]
fn one_entry_trims_as_many_topics_as_needed_oldest_messages_first() {
    let mut world = crowd(5_000);
    let one = content("hi").cost();
    let trim = trim(&world.shard, 2_000 * one).unwrap();
    assert_eq!(world.apply(trim), Outcome::Trimmed(3_000));
    let kept = |n: u64| {
        let topic = format!("user.{}", (n * 7_919) % 5_000);
        let resumed = world.resume_from(&topic, Since::Earliest);
        resumed.start == resumed.head
    };
    assert!((0..5_000).all(|n| kept(n) == (n >= 3_000)));
}

#[test]
fn one_entry_trims_a_bounded_amount_and_the_next_continues() {
    let mut world = crowd(10_000);
    let mut entries = 0;
    while let Some(trim) = trim(&world.shard, 0) {
        let Outcome::Trimmed(dropped) = world.apply(trim) else {
            panic!("a trim reports what it dropped");
        };
        assert!(dropped <= 4_096);
        entries += 1;
    }
    assert!(entries <= 6, "{entries} entries for 10,000 messages");
    assert_eq!(world.shard.bytes(), 0);
}

#[test]
fn a_large_topic_is_trimmed_before_a_thousand_small_ones() {
    let mut world = crowd(1_000);
    for _ in 0..1_000 {
        world.later(1).publish("large");
    }
    let one = content("hi").cost();
    let trim = trim(&world.shard, 1_500 * one).unwrap();
    assert_eq!(world.apply(trim), Outcome::Trimmed(500));
    let resumed = world.resume_from("large", Since::Earliest);
    assert_eq!(resumed.start.offset, Offset(501));
}

#[test]
fn a_republished_topic_is_not_ordered_by_its_old_message() {
    let mut world = World::in_memory();
    world.create("state", retain(1)).unwrap();
    world.publish("state");
    world.later(1_000).publish("quiet");
    world.later(1_000).publish("state");
    let trim = trim(&world.shard, content("hi").cost()).unwrap();
    world.apply(trim);
    let kept = |topic| world.resume_from(topic, Since::Earliest);
    assert_eq!(kept("state").start, kept("state").head);
    assert_eq!(kept("quiet").start, kept("quiet").head.next());
}

#[test]
fn expired_messages_are_reported_as_age_and_not_as_budget() {
    let mut world = World::in_memory();
    world.publish("old");
    world.later(2 * HOUR).publish("new");
    let trim = trim(&world.shard, content("hi").cost()).unwrap();
    assert_eq!(world.apply(trim), Outcome::Trimmed(0));
    let gap = world.gap("old", pos(101, 0));
    assert_eq!(gap.reason, GapReason::Trimmed(Some(TrimmedBy::Age)));
    assert_eq!(world.resume_from("new", Since::Earliest).start, pos(102, 1));
}
