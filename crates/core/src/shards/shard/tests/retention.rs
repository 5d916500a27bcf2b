//! Tests of retention: what is kept, for how long, and which limit removes it.

use super::*;
use crate::level::PROTECTS_EXISTING;
use crate::testing::trimmed;

#[test]
fn the_oldest_messages_are_dropped_above_the_count_limit() {
    let mut world = World::new();
    world.create("news", retain(3)).unwrap();
    world.publish_many("news", 5);
    let gap = trimmed(TrimmedBy::Count, pos(101, 1), pos(101, 2));
    assert_eq!(world.gap("news", pos(101, 1)), gap);
    let resumed = world.recovers("news", pos(101, 2));
    assert_eq!((resumed.start, resumed.head), (pos(101, 3), pos(101, 5)));
}

#[test]
fn the_oldest_messages_are_dropped_above_the_byte_limit() {
    let mut world = World::new();
    let own = retain_bytes(2 * content("hi").cost());
    world.create("news", own).unwrap();
    world.publish_many("news", 3);
    let gap = trimmed(TrimmedBy::Bytes, pos(101, 0), pos(101, 1));
    assert_eq!(world.gap("news", pos(101, 0)), gap);
    assert_eq!(world.shard.bytes(), 2 * content("hi").cost());
}

#[test]
fn age_uses_running_time_and_is_applied_on_a_tick() {
    let mut world = World::in_memory();
    world.publish("news");
    world.later(HOUR - 1);
    world.publish("news");
    assert!(!world.shard.needs_tick(world.now));
    world.later(1);
    assert!(world.shard.needs_tick(world.now));
    world.apply(Command::Tick);
    let gap = trimmed(TrimmedBy::Age, pos(101, 0), pos(101, 1));
    assert_eq!(world.gap("news", pos(101, 0)), gap);
    assert!(!world.shard.needs_tick(world.now));
    world.later(HOUR).apply(Command::Tick);
    let resumed = world.resume_from("news", Since::Earliest);
    assert_eq!(resumed.answer, Answer::Recovered(pos(101, 2)));
    assert_eq!(resumed.start, pos(101, 3));
    assert_eq!(world.shard.bytes(), 0);
}

#[test]
fn running_time_never_goes_back() {
    let mut world = World::in_memory();
    world.later(HOUR);
    world.publish("news");
    world.now = 0;
    world.publish("news");
    assert_eq!(world.shard.running_ms(), HOUR);
    assert!(!world.shard.needs_tick(2 * HOUR - 1));
    assert!(world.shard.needs_tick(2 * HOUR));
}

#[test]
fn time_without_a_leader_expires_no_history() {
    let mut world = World::new();
    world.publish("news");
    // Only running time counts, and it did not advance.
    world.apply(Command::Tick);
    world.recovers("news", pos(101, 0));
}

#[test]
fn new_rules_apply_to_idle_topics() {
    let mut world = World::new();
    for _ in 0..3 {
        world.publish("news");
        world.publish("chat");
    }
    world.rules("news", retain(1));
    let gap = trimmed(TrimmedBy::Count, pos(101, 0), pos(101, 2));
    assert_eq!(world.gap("news", pos(101, 0)), gap);
    assert_eq!(
        world.resume_from("chat", Since::Earliest).start,
        pos(102, 1)
    );
}

#[test]
fn a_shorter_age_limit_takes_effect_on_the_next_tick() {
    let mut world = World::in_memory();
    world.publish("news");
    world.later(MINUTE / 2).rules("news", retain_age(60));
    assert!(!world.shard.needs_tick(MINUTE - 1));
    assert!(world.shard.needs_tick(MINUTE));
}

#[test]
fn new_rules_are_applied_to_many_topics_incrementally() {
    let mut world = World::in_memory();
    let topics = 2_500;
    for n in 0..topics {
        world.publish(&format!("t{n}"));
        world.publish(&format!("t{n}"));
    }
    let kept = |world: &World| world.shard.bytes() / content("hi").cost();
    world.rules(">", retain(1));
    assert_eq!(kept(&world), 2 * topics - 1_024);
    world.idle(0);
    assert_eq!(kept(&world), topics);
}

#[test]
fn messages_that_expire_together_are_dropped_in_consecutive_ticks() {
    let mut world = World::in_memory();
    for n in 0..3_000 {
        world.publish(&format!("user.{n}"));
    }
    world.create("news", retain(6_000)).unwrap();
    world.publish_many("news", 6_000);
    world.later(HOUR);
    let now = Duration::from_millis(world.now);
    let mut ticks = Ticks::default();
    assert!(ticks.begin(now, world.now, &world.shard));
    let (mut entries, mut kept) = (0, world.shard.bytes());
    while ticks.has_more_work(&world.shard) {
        world.apply(Command::Tick);
        let gone = (kept - world.shard.bytes()) / content("hi").cost();
        assert!(gone <= 4_096, "{gone} by one entry");
        kept = world.shard.bytes();
        entries += 1;
    }
    assert_eq!((kept, entries), (0, 4));
}

#[test]
fn continuous_expiry_costs_one_entry_a_second() {
    let mut world = World::in_memory();
    for n in 0..100 {
        world.later(40).publish(&format!("user.{n}"));
    }
    world.later(HOUR - 4_000);
    let (mut ticks, mut entries) = (Ticks::default(), 0);
    for _ in 0..1_000 {
        world.later(10);
        let now = Duration::from_millis(world.now);
        if ticks.begin(now, world.now, &world.shard) || ticks.has_more_work(&world.shard) {
            world.apply(Command::Tick);
            entries += 1;
        }
    }
    assert_eq!(world.shard.bytes(), 0);
    assert!(entries <= 5, "{entries} entries in four seconds");
}

#[test]
fn the_budget_trims_the_largest_topic_and_is_named() {
    let mut world = World::in_memory();
    world.publish_many("large", 10);
    world.publish("small");
    let one = content("hi").cost();
    let trim = |world: &World, most| world.shard.trim_for(most, most);
    assert_eq!(trim(&world, 11 * one), None);
    assert!(trim(&world, 11 * one - 1).is_some());
    let first = trim(&world, 9 * one).unwrap();
    world.apply(first);
    assert_eq!(world.shard.bytes(), 9 * one);
    let gap = trimmed(TrimmedBy::Budget, pos(101, 0), pos(101, 2));
    assert_eq!(world.gap("large", pos(101, 0)), gap);
    while let Some(trim) = trim(&world, one) {
        let before = world.shard.bytes();
        world.apply(trim);
        assert!(world.shard.bytes() < before);
    }
    assert_eq!(world.shard.bytes(), one);
}

#[test]
fn trimming_an_ended_stream_does_nothing() {
    let mut world = World::new();
    world.publish("news");
    world.delete("news").unwrap();
    world.publish("news");
    world.apply(Command::Trim {
        topic: name("news"),
        epoch: Epoch(101),
        through: Offset(1),
    });
    assert_eq!(
        world.resume_from("news", Since::Earliest).start,
        pos(103, 1)
    );
}

/// Lets `news` retain messages for a minute, and its last `count` for ever.
fn keep_last(world: &mut World, count: u64) {
    let mut rules = PatternRules::from(retain_age(60));
    rules.retain_last = Some(count);
    world.rules("news", rules);
}

fn first_retained(world: &World) -> u64 {
    world.resume_from("news", Since::Earliest).start.offset.0
}

#[test]
fn a_higher_retain_last_protects_the_messages_that_exist() {
    for (level, first) in [(PROTECTS_EXISTING, 3), (PROTECTS_EXISTING - 1, 5)] {
        let mut world = World::at_level(level);
        world.publish_many("news", 5);
        keep_last(&mut world, 3);
        world.apply(Command::SetLevel(PROTECTS_EXISTING));
        world.idle(HOUR);
        assert_eq!(first_retained(&world), first, "level {level}");
    }
}

#[test]
fn a_higher_retain_last_brings_no_message_back() {
    let mut world = World::new();
    keep_last(&mut world, 0);
    world.publish_many("news", 3);
    world.later(50_000).publish_many("news", 3);
    for (count, wait_ms) in [(5, 20_000), (6, HOUR), (9, HOUR)] {
        keep_last(world.later(wait_ms), count);
        let reading = world.shard.reading(&name("news")).unwrap();
        assert_eq!(reading.info(&NoFiles).unwrap().start, pos(101, 4));
        world.idle(HOUR);
        assert_eq!(first_retained(&world), 4, "retain_last {count}");
    }
    keep_last(&mut world, 2);
    assert_eq!(first_retained(&world), 5);
}
