//! Deleting many topics in one entry, and what an erasure reads of rooms and hooks.

use super::*;
use crate::hook::{HookId, HookTable};
use crate::testing::hook;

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
