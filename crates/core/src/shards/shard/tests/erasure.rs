//! Deleting many topics in one entry, and what an erasure reads of rooms and hooks.

use super::*;
use crate::end::EndReason;
use crate::hook::{HookId, HookTable};
use crate::testing::{end_after, ending, hook};

fn delete(world: &mut World, names: &[&str]) -> Outcome {
    let topics = names.iter().copied().map(name).collect();
    world.apply(Command::DeleteTopics { topics })
}

#[test]
fn one_entry_deletes_many_topics_and_counts_the_durable_ones() {
    let mut world = World::new();
    world.rules("t.*.typing", ephemeral());
    let [gone, _, kept] = ["t.a.1", "t.a.2", "t.b.1"].map(|topic| world.publish(topic));
    let names = ["t.a.1", "t.a.2", "t.a.never", "t.a.typing"];
    assert_eq!(delete(&mut world, &names), Outcome::TopicsDeleted(2));
    let ended = world
        .effects
        .deleted
        .iter()
        .map(|(topic, _)| topic.as_str());
    assert_eq!(Vec::from_iter(ended), ["t.a.1", "t.a.2", "t.a.typing"]);
    assert_eq!(delete(&mut world, &names), Outcome::TopicsDeleted(0));
    world.recovers("t.b.1", kept);
    assert!(world.publish("t.a.1").epoch > gone.epoch);
}

#[test]
fn rooms_and_backlogs_are_found_by_prefix_and_events_are_not_counted() {
    let mut world = World::new();
    let rows = [(HookId(1), hook("a", &[], &["t.>"]).filter)].into();
    world.apply(Command::SetHooks(HookTable { version: 1, rows }));
    let rooms = ["t.a", "t.a.1", "t.a2.1"].map(|room| Announcement {
        events: name(room).events().unwrap(),
        changes: vec![RoomChange::Occupied],
        is_refused: false,
    });
    let (wall_ms, rooms) = (0, rooms.to_vec());
    world.apply(Command::Announce { wall_ms, rooms });
    let occupied = world.shard.occupied_rooms_below("t.a.").cloned();
    assert_eq!(Vec::from_iter(occupied), [name("t.a.1")]);
    assert!(world.shard.has_hook_backlog_below("$events.t.a."));
    let deleted = delete(&mut world, &["$events.t.a.1"]);
    assert_eq!(deleted, Outcome::TopicsDeleted(0));
    assert!(!world.shard.has_hook_backlog_below("$events.t.a."));
}

#[test]
fn a_pattern_deletes_its_forgotten_topics_but_no_later_ones() {
    let (mut world, mut rules) = (World::new(), end_after(30));
    rules.forget_after = Some(Duration::from_secs(60));
    world.rules("t.>", rules);
    let waiting = world.shard.head(&name("t.a.run.1")).unwrap();
    let names = ["t.a.run.1", "t.a", "t.ab.1", "t.b.1", "t.b.run.1"];
    let end = |world: &mut World, topic| world.store(ending(EndReason::Done, draft(topic, "")));
    let [old, ..] = names.map(|topic| end(&mut world, topic));
    world.idle(2 * HOUR);
    for pattern in ["t.a.>", "t.b.*", "t.a"] {
        let pattern = pattern.parse().unwrap();
        world.apply(Command::DeleteForgotten { pattern });
    }
    world.restart();
    let exists = names.map(|topic| world.shard.get(&name(topic)).is_some());
    assert_eq!(exists, [false, true, true, false, true]);
    for from in [waiting, old] {
        let answer = world.resume_from("t.a.run.1", Since::After(from)).answer;
        assert!(matches!(answer, Answer::Gap(gap) if gap.reason == GapReason::EpochChanged));
    }

    let new = end(&mut world, "t.a.run.1");
    assert!(new.epoch > old.epoch);
    world.idle(2 * HOUR);
    world.recovers("t.a.run.1", new);
}
