//! Which topics count towards the usage of a tenant, and where a step ends.

use super::*;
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
