//! A device that reconnects sends its old data again. That must not undo what another device has
//! set since.

use fanfare_core::presence::{End, GRACE_MS};

use crate::world::{LOST, World, data, visit};

const LAPTOP: usize = 0;

/// Anna's laptop has set 1, and a second later her phone has set 2. Returns when the laptop set its
/// data.
fn two_devices(phone: usize) -> (World, u64) {
    let mut world = World::new();
    let set_ms = world.now;
    world.join(LAPTOP, "anna", Some("1"));
    world.pass(1_000);
    world.join(phone, "anna", Some("2"));
    world.pass(1_000);
    world.subscriber.take();
    (world, set_ms)
}

fn rejoin(world: &mut World, node: usize, json: &str, age_ms: u64) {
    let (now, aged) = (world.now, Some((data(json), age_ms)));
    world
        .local(node)
        .join(&visit("anna"), aged, 0, now)
        .unwrap();
    world.pass(1_000);
}

#[test]
fn a_rejoin_on_any_node_changes_nothing_under_any_leader() {
    for (phone, back_at) in [(0, 0), (0, 1), (1, 0), (1, 1), (1, 2)] {
        let (mut world, set_ms) = two_devices(phone);
        world.part(LAPTOP, "anna", LOST);
        let age_ms = world.now - set_ms;
        rejoin(&mut world, back_at, "1", age_ms);
        assert!(world.subscriber.take().is_empty(), "{phone} {back_at}");
        world.elect();
        world.pass(1_000);
        assert_eq!(world.subscriber.here["anna"], 2, "{phone} {back_at}");
    }
}

#[test]
fn a_rejoin_on_a_node_that_has_forgotten_the_other_device_changes_nothing() {
    for end in [End::Left, LOST] {
        let (mut world, set_ms) = two_devices(1);
        world.part(1, "anna", end);
        world.pass(GRACE_MS + 1_000);
        world.local(1).expire(u64::MAX);
        world.part(LAPTOP, "anna", LOST);
        let age_ms = world.now - set_ms;
        rejoin(&mut world, 1, "1", age_ms);
        assert_eq!(world.subscriber.here["anna"], 2, "{end:?}");
    }
}

#[test]
fn data_that_was_set_while_offline_wins_if_it_is_newer() {
    for back_at in [0, 1, 2] {
        let (mut world, _) = two_devices(1);
        world.part(LAPTOP, "anna", LOST);
        rejoin(&mut world, back_at, "3", 500);
        assert_eq!(world.subscriber.here["anna"], 3, "{back_at}");
    }
}

#[test]
fn data_of_any_age_is_used_if_there_is_no_other() {
    let mut world = World::new();
    rejoin(&mut world, 0, "1", u64::MAX);
    assert_eq!(world.subscriber.here["anna"], 1);
    // Both are older than the nodes' clocks.
    rejoin(&mut world, 1, "2", 3_600_000);
    rejoin(&mut world, 1, "3", 7_200_000);
    assert_eq!(world.subscriber.here["anna"], 2);
}
