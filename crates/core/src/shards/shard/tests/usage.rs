//! What counts towards the usage of a tenant, and where a step ends.

use super::*;
use crate::leader::accounting::claim_announcements;
use crate::level::FREEING_DELETIONS;
use crate::usage::{Usage, UsageRequest, UsageStep};

fn step(world: &World, max_tenants: u32, exact: bool) -> UsageStep {
    let request = UsageRequest {
        pattern: "t.*.>".parse().unwrap(),
        after: String::new(),
        max_tenants,
        exact,
    };
    let mut tally = Tally::new(request, world.now);
    let visit = |name: &TopicName, topic: &Topic| tally.add(&world.shard, name, topic);
    let scanned = world.shard.scan((None, None), Vec::new(), 100, visit);
    tally.finish(&NoFiles, scanned.as_ref()).unwrap()
}

#[test]
fn a_tenant_uses_what_its_durable_topics_retain() {
    for mut world in [World::in_memory(), World::new()] {
        world.rules("t.acme.short", retain(2));
        world.create("t.acme.typing", ephemeral()).unwrap();
        world.create("t.acme.empty", retain(9)).unwrap();
        for topic in ["t.acme.short", "t.acme.chat.7", "t.acme", "u.acme.chat"] {
            world.publish_many(topic, 5);
        }
        let usage = Usage {
            bytes: 7 * content("hi").cost(),
            topics: 3,
            published: 10,
        };
        assert_eq!(step(&world, 9, true).tenants, [(name("t.acme"), usage)]);
        let (_, bound) = step(&world, 9, false).tenants[0];
        assert!(bound.bytes >= usage.bytes && bound.topics == usage.topics);
    }
}

#[test]
fn an_expired_topic_counts_until_it_is_due_to_be_forgotten() {
    let mut world = World::new();
    world.publish("t.acme.chat");
    world.later(2 * HOUR).apply(Command::Tick);
    let (_, usage) = step(&world, 9, true).tenants[0];
    assert_eq!((usage.bytes, usage.topics), (0, 1));
    world.later(7 * 24 * HOUR);
    assert_eq!(world.shard.topic_count(), 1);
    assert_eq!(step(&world, 9, true), UsageStep::default());
}

#[test]
fn a_step_ends_before_the_first_tenant_that_it_has_no_room_for() {
    let mut world = World::new();
    for topic in ["t.a.1", "t.b.1", "t.b.2", "t.c.1", "t.d.1"] {
        world.publish(topic);
    }
    let UsageStep { tenants, next } = step(&world, 2, true);
    let counts = Vec::from_iter(tenants.iter().map(|(_, usage)| usage.topics));
    assert_eq!((counts, next.as_deref()), (vec![1, 2], Some("t.c.")));
}

const CHAT: &str = "t.acme.chat";

/// Deletes messages as a leader does. Returns true if their announcements would be charged.
fn delete(world: &mut World, offsets: impl IntoIterator<Item = u64>, announce: bool) -> bool {
    let (topic, offsets) = (name(CHAT), Vec::from_iter(offsets.into_iter().map(Offset)));
    let reading = world.shard.reading(&topic).unwrap();
    let found = reading.footprints(&NoFiles, &offsets).unwrap();
    let costs = found.iter().map(|one| one.cost).collect();
    let claim = claim_announcements(
        &topic,
        offsets.iter().copied().zip(found),
        &[],
        &world.shard,
    );
    world.apply(Command::DeleteMessages {
        topic,
        epoch: reading.estimate().head.epoch,
        offsets,
        costs,
        announce,
        wall_ms: 1,
        values: Vec::new(),
    });
    claim.is_some()
}

fn used(world: &World) -> u64 {
    step(world, 1, true).tenants[0].1.bytes
}

#[test]
fn a_deletion_frees_the_bytes_of_its_message_once() {
    let cost = content("hi").cost();
    for (level, left) in [(FREEING_DELETIONS, [3, 4]), (FREEING_DELETIONS - 1, [5, 5])] {
        let mut world = World::at_level(level);
        world.rules(CHAT, retain(5));
        world.publish_many(CHAT, 6);
        delete(&mut world, [1, 2, 4], false);
        delete(&mut world, [4], false);
        assert_eq!(used(&world), left[0] * cost);
        world.publish(CHAT);
        assert_eq!(used(&world), left[1] * cost);
    }
}

#[test]
fn the_marks_of_very_many_deleted_messages_count() {
    let mut world = World::new();
    world.rules(CHAT, retain(2_000));
    world.publish_many(CHAT, 1_010);
    delete(&mut world, 1..=1_010, false);
    assert_eq!(used(&world), 10 * 64);
}

#[test]
fn a_deletion_is_announced_once_and_is_charged_unless_it_removes_a_published_message() {
    let mut world = World::new();
    world.rules(CHAT, retain(5));
    world.publish_many(CHAT, 10);
    // The first is trimmed by its own announcement, which is the third. The second is long gone.
    let mut round = || [6, 1, 11].map(|offset| delete(&mut world, [offset], true));
    assert_eq!([round(), round()], [[false, true, true], [false; 3]]);
    assert_eq!(world.publish(CHAT).offset, Offset(14));
}
