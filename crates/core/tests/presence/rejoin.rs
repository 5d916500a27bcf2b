//! A device that reconnects sends its old data again. That must not undo what another device has
//! set since, for as long as that device is there.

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
    world.rejoin(node, "anna", Some(json), age_ms);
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
fn the_data_of_a_closed_tab_gives_way_to_that_of_the_other_tab() {
    for (phone, end) in [(0, End::Left), (1, End::Left), (0, LOST), (1, LOST)] {
        let (mut world, _) = two_devices(phone);
        world.part_nth(phone, "anna", usize::from(phone == LAPTOP), end);
        world.pass(if end == End::Left { 1_000 } else { 3_000 });
        assert_eq!(world.subscriber.here["anna"], 1, "{phone} {end:?}");
        world.elect();
        world.pass(1_000);
        assert_eq!(world.subscriber.here["anna"], 1, "{phone} {end:?}");
    }
}

#[test]
fn a_quick_reconnect_of_the_newer_device_changes_nothing() {
    for (phone, back_at) in [(0, 0), (0, 1), (1, 0), (1, 1), (1, 2)] {
        let (mut world, _) = two_devices(phone);
        world.part_nth(phone, "anna", usize::from(phone == LAPTOP), LOST);
        world.pass(1_000);
        rejoin(&mut world, back_at, "2", 2_000);
        world.pass(GRACE_MS);
        assert!(world.subscriber.take().is_empty(), "{phone} {back_at}");
    }
}

#[test]
fn the_data_of_a_poll_lasts_between_polls_and_ends_with_its_stay() {
    for phone in [0, 1] {
        let (mut world, _) = two_devices(phone);
        let nth = usize::from(phone == LAPTOP);
        for age_ms in [20_000, 40_000, 60_000] {
            world.part_nth(phone, "anna", nth, End::Lost { stay_ms: 30_000 });
            world.pass(19_000);
            rejoin(&mut world, phone, "2", age_ms);
        }
        assert!(world.subscriber.take().is_empty(), "{phone}");
        world.part_nth(phone, "anna", nth, End::Lost { stay_ms: 30_000 });
        world.pass(31_000);
        assert_eq!(world.subscriber.here["anna"], 1, "{phone}");
    }
}

#[test]
fn data_that_lapses_ends_no_grace_period_on_another_node() {
    // With the longer delay, the stays of both polls are over before the claim is sent.
    for link_delay_ms in [0, 3_000] {
        let mut world = World::new();
        world.join(LAPTOP, "anna", None);
        for (json, stay_ms) in [("1", 20_000), ("2", 18_000)] {
            world.join(1, "anna", Some(json));
            world.part(1, "anna", End::Lost { stay_ms });
        }
        world.pass(17_000);
        world.part(LAPTOP, "anna", LOST);
        let grace_ends = world.now + GRACE_MS;
        world.pass(0);

        let lapse = world.local(1).next_return().unwrap();
        assert!(world.local(1).expire(lapse));
        world.now = lapse + link_delay_ms;
        world.pass(grace_ends - 1 - world.now);
        assert_eq!(world.subscriber.names(), ["anna"], "{link_delay_ms}");
        world.pass(1);
        assert!(world.subscriber.here.is_empty(), "{link_delay_ms}");
    }
}

#[test]
fn data_that_lapses_does_not_bring_back_a_grace_period_that_a_leave_has_ended() {
    let mut world = World::new();
    world.join(1, "anna", None);
    world.part(1, "anna", End::Lost { stay_ms: 15_000 });
    world.join(1, "anna", Some("1"));
    world.pass(10_000);
    world.part(1, "anna", LOST);
    world.pass(500);
    world.join(LAPTOP, "anna", None);
    world.pass(500);
    world.part(LAPTOP, "anna", End::Left);
    world.pass(3_000);
    assert_eq!(world.subscriber.names(), ["anna"]);
    world.pass(2_000);
    assert!(world.subscriber.here.is_empty());
}

#[test]
fn the_data_of_a_closed_tab_does_not_last_for_the_stay_of_a_poll_without_data() {
    let (mut world, _) = two_devices(1);
    world.join(1, "anna", None);
    world.part_nth(1, "anna", 1, End::Lost { stay_ms: 75_000 });
    world.part(1, "anna", LOST);
    world.pass(5_000);
    assert_eq!(world.subscriber.here["anna"], 1);
}

#[test]
fn the_data_of_a_node_that_is_cut_off_lasts_for_the_grace_period() {
    let (mut world, _) = two_devices(1);
    world.cut(1);
    world.pass(GRACE_MS - 1_000);
    assert_eq!(world.subscriber.here["anna"], 2);
    world.pass(2_000);
    assert_eq!(world.subscriber.here["anna"], 1);
}

#[test]
fn a_member_keeps_its_data_if_no_other_connection_has_any() {
    for other in [0, 1] {
        let mut world = World::new();
        world.join(0, "anna", Some("1"));
        world.join(other, "anna", None);
        world.pass(1_000);
        world.part(0, "anna", End::Left);
        world.pass(GRACE_MS);
        assert_eq!(world.subscriber.here["anna"], 1, "{other}");
    }
}

#[test]
fn a_connection_without_data_does_not_keep_that_of_a_closed_tab_alive() {
    for end in [End::Left, LOST] {
        let (mut world, _) = two_devices(1);
        world.join(1, "anna", None);
        world.part(1, "anna", end);
        world.pass(3_000);
        assert_eq!(world.subscriber.here["anna"], 1, "{end:?}");
        world.elect();
        world.pass(1_000);
        assert_eq!(world.subscriber.here["anna"], 1, "{end:?}");
    }
}

#[test]
fn a_member_with_many_tabs_takes_bounded_memory() {
    let mut world = World::new();
    let mut open_tabs = |count: u32| {
        for n in 0..count {
            let (now, tab) = (world.now, Some((data(&format!("1{n:03}")), 0)));
            world.local(0).join(&visit("anna"), tab, 0, now).unwrap();
        }
        world.local(0).bytes()
    };
    assert_eq!(open_tabs(10), open_tabs(500));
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
