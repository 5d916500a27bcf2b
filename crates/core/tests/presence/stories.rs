//! One test for each rule of C28 to C31.

use fanfare_core::gap::{Answer, GapReason, Since, TrimmedBy};
use fanfare_core::position::Position;
use fanfare_core::presence::{End, GRACE_MS, MemberQuery};
use serde_json::{Value, json};

use crate::world::{LOST, World, data, topic, visit};

const NOTHING: [Value; 0] = [];

/// Returns a world in which the subscriber sees Anna at the first node and Ben at the second.
fn anna_and_ben() -> World {
    let mut world = World::new();
    world.join(0, "anna", None);
    world.join(1, "ben", None);
    world.pass(1_000);
    assert_eq!(world.subscriber.names(), ["anna", "ben"]);
    world.subscriber.take();
    world
}

#[test]
fn the_first_change_is_sent_at_once_and_later_ones_are_batched() {
    let mut world = World::new();
    world.join(0, "an\"na\\", Some(r#"{"name":"Anna"}"#));
    world.pass(0);
    let anna = json!([{"id": "an\"na\\", "data": {"name": "Anna"}}]);
    assert_eq!(
        world.subscriber.take(),
        [json!({"count": 1, "guests": 0, "joined": anna})]
    );
    world.join(1, "ben", None);
    world.join(1, "", None);
    world.join(2, "cem", None);
    world.pass(100);
    world.part(2, "cem", End::Left);
    world.pass(99);
    assert_eq!(world.subscriber.take(), NOTHING);
    world.pass(1);
    assert_eq!(
        world.subscriber.take(),
        [json!({"count": 3, "guests": 1, "joined": [{"id": "ben"}]})]
    );
}

#[test]
fn a_member_stays_until_the_grace_of_its_last_connection_is_over() {
    let mut world = anna_and_ben();
    world.join(0, "anna", None);
    world.join(2, "anna", None);
    world.part(0, "anna", LOST);
    world.part(2, "anna", End::Left);
    world.pass(60_000);
    world.part(0, "anna", LOST);
    world.pass(GRACE_MS - 1);
    assert_eq!(world.subscriber.take(), NOTHING);
    world.pass(1);
    assert_eq!(
        world.subscriber.take(),
        [json!({"count": 1, "guests": 0, "left": ["anna"]})]
    );
}

#[test]
fn a_member_that_leaves_after_a_reload_at_another_node_is_gone_at_once() {
    let mut world = anna_and_ben();
    world.part(0, "anna", LOST);
    world.pass(1_000);
    world.join(1, "anna", None);
    world.pass(1_000);
    assert_eq!(world.subscriber.take(), NOTHING);
    world.part(1, "anna", End::Left);
    world.pass(0);
    assert_eq!(world.subscriber.names(), ["ben"]);
    // The first node does not know that, and claims her grace period again.
    world.link(0);
    world.pass(1_000);
    assert_eq!(world.subscriber.names(), ["ben"]);
}

#[test]
fn the_later_data_from_one_node_wins_regardless_of_transit_time() {
    let mut world = World::new();
    world.join(0, "anna", Some("1"));
    world.send(0);
    world.join(0, "anna", Some("2"));
    world.now += 50;
    world.send(0);
    world.pass(0);
    assert_eq!(world.subscriber.here["anna"], 2);
}

#[test]
fn the_members_of_a_dead_node_have_their_grace_and_its_guests_have_none() {
    let mut world = anna_and_ben();
    world.join(0, "cem", None);
    world.join(0, "", None);
    world.pass(1_000);
    world.subscriber.take();
    world.restart(0);
    world.pass(GRACE_MS - 1);
    world.join(1, "anna", None);
    world.pass(60_000);
    let updates = [
        json!({"count": 3, "guests": 0}),
        json!({"count": 2, "guests": 0, "left": ["cem"]}),
    ];
    assert_eq!(world.subscriber.take(), updates);
}

#[test]
fn a_poll_keeps_a_member_present_despite_node_failure_and_other_leaves() {
    let mut world = anna_and_ben();
    world.part(0, "anna", End::Lost { stay_ms: 75_000 });
    world.pass(0);
    world.restart(0);
    world.join(1, "anna", None);
    world.part(1, "anna", End::Left);
    world.pass(74_999);
    assert_eq!(world.subscriber.take(), NOTHING);
    world.pass(1);
    assert_eq!(world.subscriber.names(), ["ben"]);
}

#[test]
fn a_poll_reported_to_a_new_leader_ends_no_grace_period_on_another_node() {
    for (polled, connected) in [(0, 2), (2, 0)] {
        let mut world = World::new();
        world.join(connected, "anna", None);
        world.join(polled, "anna", None);
        world.part(polled, "anna", End::Lost { stay_ms: 20_000 });
        world.pass(GRACE_MS + 1_000);
        world.part(connected, "anna", LOST);
        world.elect();
        world.pass(GRACE_MS - 1);
        assert_eq!(world.subscriber.names(), ["anna"]);
        world.pass(1);
        assert!(world.subscriber.here.is_empty());
    }
}

#[test]
fn a_loss_that_is_reported_after_its_grace_period_ends_none_on_another_node() {
    let mut world = World::new();
    world.join(0, "anna", None);
    world.join(1, "anna", None);
    world.pass(1_000);
    world.part(0, "anna", LOST);
    world.now += GRACE_MS;
    world.part(1, "anna", LOST);
    assert!(world.send(1) && world.arrive(1));
    world.pass(GRACE_MS - 1);
    assert_eq!(world.subscriber.names(), ["anna"]);
    world.pass(1);
    assert!(world.subscriber.here.is_empty());
}

#[test]
fn a_leave_that_a_join_has_followed_ends_no_grace_period_on_another_node() {
    let mut world = anna_and_ben();
    world.join(1, "anna", None);
    world.pass(1_000);
    world.part(0, "anna", End::Left);
    world.join(0, "anna", None);
    world.part(0, "anna", LOST);
    world.now += GRACE_MS;
    world.part(1, "anna", LOST);
    assert!(world.send(1) && world.arrive(1));
    world.pass(GRACE_MS - 1);
    assert_eq!(world.subscriber.names(), ["anna", "ben"]);
}

#[test]
fn the_newest_data_wins_under_every_leader_and_a_join_without_data_keeps_it() {
    let mut world = World::new();
    world.join(2, "anna", Some("1"));
    world.pass(1_000);
    world.join(0, "anna", Some("2"));
    world.pass(1_000);
    world.join(1, "anna", None);
    world.pass(1_000);
    assert_eq!(world.subscriber.here["anna"], 2);
    world.elect();
    world.pass(1_000);
    assert_eq!(world.subscriber.here["anna"], 2);
    world.subscriber.take();
    let (now, id) = (world.now, world.connection(2, "anna", 0));
    world
        .local(2)
        .update(&visit("anna"), id, data("1"), now)
        .unwrap();
    world.pass(0);
    assert_eq!(
        world.subscriber.take(),
        [json!({"count": 1, "guests": 0, "updated": [{"id": "anna", "data": 1}]})]
    );
}

#[test]
fn a_new_leader_that_reaches_all_nodes_starts_with_a_full_list_and_keeps_grace_periods() {
    let mut world = anna_and_ben();
    world.part(0, "anna", LOST);
    world.pass(5_000);
    world.elect();
    world.pass(GRACE_MS - 5_001);
    let updates = world.subscriber.take();
    assert_eq!((updates.len(), &updates[0]["count"]), (1, &json!(2)));
    world.pass(1);
    assert_eq!(world.subscriber.names(), ["ben"]);
}

#[test]
fn a_list_settles_while_a_node_is_missing_and_then_drops_absent_members() {
    let mut world = anna_and_ben();
    world.join(0, "cem", None);
    world.pass(1_000);
    world.subscriber.take();
    world.restart(0);
    world.elect();
    world.pass(999);
    assert!(!world.rooms.is_open());
    world.pass(9_000);
    world.join(2, "anna", None);
    world.pass(5_000);
    let updates = [
        json!({"settling": true, "members": [{"id": "ben"}]}),
        json!({"settling": true, "updated": [{"id": "anna"}]}),
    ];
    assert_eq!(world.subscriber.take(), updates);
    assert_eq!(
        (world.subscriber.names().len(), world.list().counts),
        (3, None)
    );
    world.pass(1);
    assert_eq!(world.subscriber.names(), ["anna", "ben"]);
}

#[test]
fn a_node_that_returns_before_its_members_does_not_end_the_settling() {
    let mut world = anna_and_ben();
    world.restart(0);
    world.link(0);
    world.pass(4_000);
    world.elect();
    world.pass(GRACE_MS - 4_001);
    assert_eq!(
        (world.subscriber.names().len(), world.list().counts),
        (2, None)
    );
    world.pass(1);
    assert_eq!(world.subscriber.names(), ["ben"]);
}

#[test]
fn a_reader_starts_at_a_full_list_from_any_position() {
    let mut world = anna_and_ben();
    let first = world
        .stream(|stream| stream.resume_from(Since::Latest))
        .begin();
    for n in 0..400 {
        world.join(2, "cem", Some(&n.to_string()));
        world.pass(200);
    }
    world.stream(|stream| {
        let now = stream.resume_from(Since::Latest);
        let is_list = |after| {
            stream.page(after, 1, 0).messages[0]
                .content
                .payload
                .windows(9)
                .any(|w| w == b"\"members\"")
        };
        assert!(is_list(now.begin()) && is_list(now.start.before()) && now.start < now.begin());
        for since in [Since::Earliest, Since::Last(1)] {
            assert_eq!(stream.resume_from(since).answer, now.answer);
        }
        for (from, reason) in [
            (first, GapReason::Trimmed(Some(TrimmedBy::Count))),
            (Position::new(1, 9), GapReason::EpochChanged),
            (now.head.next(), GapReason::PositionAhead),
        ] {
            let gap = stream.page(from, 1, 0).gap.unwrap();
            assert_eq!((gap.reason, gap.to), (reason, now.begin()));
        }
        assert_eq!(
            stream.resume_from(Since::After(now.start)).answer,
            Answer::Recovered(now.start)
        );
    });
}

#[test]
fn pages_return_each_member_once_and_members_can_be_looked_up() {
    let mut world = World::new();
    (0..250).for_each(|n| world.join(n % 3, &format!("m{n}"), None));
    world.pass(0);
    let (mut query, mut paged) = (MemberQuery::of(topic()), Vec::new());
    for more in [true, true, false] {
        let page = world.rooms.list(&query);
        assert_eq!(page.more, more);
        query.after = page.members.last().map(|last| last.id.clone());
        paged.extend(page.members);
    }
    assert_eq!((paged.len(), &paged), (250, &world.list().members));
    let members = ["m7", "nobody", "m7"]
        .map(|id| id.parse().unwrap())
        .to_vec();
    let friends = world.rooms.list(&MemberQuery {
        members,
        ..MemberQuery::of(topic())
    });
    assert_eq!(
        friends.json(&topic()),
        r#"{"topic":"chat.7","count":250,"guests":0,"members":[{"id":"m7"}],"more":false}"#
    );
}
