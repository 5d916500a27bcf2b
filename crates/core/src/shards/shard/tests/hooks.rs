//! The cursors of webhooks, and presence events.

use proptest::prelude::*;

use super::*;
use crate::grant::{Act, Grants};
use crate::hook::{HookId, HookTable};
use crate::level::HOOK_REPAIRS;
use crate::presence::{Member, MemberData};
use crate::testing::hook;

const HOOK: HookId = HookId(1);

impl World {
    /// Replaces all hooks with one for `orders.>` and the rooms `chat.*`.
    fn set_hook(&mut self, id: HookId) {
        let rows = [(id, hook("a", &["orders.>"], &["chat.*"]).filter)].into();
        let version = id.0;
        self.apply(Command::SetHooks(HookTable { version, rows }));
    }

    fn with_hook() -> Self {
        let mut world = Self::new();
        world.set_hook(HOOK);
        world
    }

    fn deliver(&mut self, topic: &str, to: Position, missed: u64) {
        let (hook, topic, wall_ms) = (HOOK, name(topic), 0);
        self.apply(Command::Advance(vec![Advance::Hook {
            hook,
            topic,
            to,
            missed,
            wall_ms,
        }]));
    }

    /// Returns the hook's cursors, lag and missed messages.
    fn totals(&self) -> (u64, u64, u64) {
        let backlog = self.shard.hook_backlog(HOOK);
        (backlog.rows, backlog.lag, backlog.missed)
    }

    /// Returns the events that the changes cause.
    fn announce(&mut self, room: &str, changes: &[RoomChange]) -> Vec<String> {
        let (events, changes) = (name(room).events().unwrap(), changes.to_vec());
        let rooms = vec![Announcement {
            events,
            changes,
            is_refused: false,
        }];
        self.apply(Command::Announce { wall_ms: 5, rooms });
        let messages = self.effects.placed.values().flatten();
        let events = messages.map(|message| {
            let event = message.content.meta.event.as_ref().unwrap();
            format!(
                "{event} {}",
                str::from_utf8(&message.content.payload).unwrap()
            )
        });
        events.collect()
    }
}

fn joined(id: &str) -> RoomChange {
    let (id, data) = (id.parse().unwrap(), MemberData::of_compact("[1]").ok());
    RoomChange::Joined(Member { id, data })
}

#[test]
fn a_cursor_covers_the_messages_after_its_hook_and_ends_at_the_head() {
    let mut world = World::new();
    let earlier = world.publish("orders.7");
    world.set_hook(HOOK);
    world.publish("news");
    let (first, second) = (world.publish("orders.7"), world.publish("orders.7"));
    assert_eq!(
        world.effects.backlogged,
        [(Reader::Hook(HOOK), name("orders.7"))].into()
    );
    world.restart();
    let cursors = world.shard.hook_cursors(HOOK, None);
    assert!(cursors.map(|(_, cursor)| cursor.after).eq([earlier]));
    for repeated_or_late in [first, first, earlier] {
        world.deliver("orders.7", repeated_or_late, 1);
        assert_eq!(world.totals(), (1, 1, 1));
    }
    assert!(world.shard.hook_backlog(HOOK).oldest_wall_ms.is_some());
    world.deliver("orders.7", second, 0);
    assert_eq!(world.totals(), (0, 0, 1));
    assert_eq!(world.shard.hook_backlog(HOOK).oldest_wall_ms, None);
}

#[test]
fn the_backlog_of_a_deleted_or_forgotten_topic_is_lag_until_its_gap_is_reported() {
    let mut world = World::with_hook();
    world.publish("orders.7");
    let old = world.publish("orders.7");
    world.delete("orders.7").unwrap();
    let losses = world.shard.hook_backlog(HOOK).lost;
    world.publish("orders.7");
    world.deliver("orders.7", old, 0);
    assert_eq!((losses.ended, world.totals()), (2, (1, 3, 0)));
    world.idle(8 * 24 * HOUR);
    let report = Advance::Reported { hook: HOOK, losses };
    world.apply(Command::Advance(vec![report.clone(), report]));
    world.restart();
    assert_eq!(world.totals(), (0, 1, 2));
}

#[test]
fn messages_beyond_the_limit_of_cursors_are_counted() {
    let mut world = World::with_hook();
    world.shard.shards = 500_000;
    for topic in ["orders.1", "orders.2", "orders.3", "orders.1", "orders.3"] {
        world.publish(topic);
    }
    assert_eq!(world.totals(), (2, 5, 0));
    assert_eq!(world.shard.hook_backlog(HOOK).lost.over_limit, 2);
}

#[test]
fn after_a_repair_a_backlog_continues_with_a_gap() {
    let mut world = World::with_hook();
    world.publish_many("orders.7", 2);
    world.apply(Command::Repair { seconds: 0 });
    let cursor = world.shard.hook_cursor(HOOK, &name("orders.7")).unwrap();
    let page = world.page("orders.7", cursor.after);
    let gap = page.gap.unwrap();
    assert_eq!((gap.reason, page.head), (GapReason::DataLoss, cursor.head));
    world.deliver("orders.7", gap.to, 0);
    assert_eq!(world.totals(), (1, 2, 0));
    world.deliver("orders.7", page.head, 0);
    assert_eq!(world.totals(), (0, 0, 0));
}

#[test]
fn the_repair_of_a_copy_that_is_older_than_a_hook_leaves_it_a_gap_from_level_13() {
    for level in [HOOK_REPAIRS - 1, HOOK_REPAIRS] {
        let mut current = World::at_level(level);
        current.set_hook(HOOK);
        let mut copy = World::at_level(HOOK_REPAIRS - 1);
        let updates = copy
            .shard
            .before_repair(level, current.shard.hooks().clone());
        for command in updates {
            copy.apply(command);
        }
        for mut world in [current, copy] {
            world.apply(Command::Repair { seconds: 500 });
            world.restart();
            let HookBacklog { lost, reported, .. } = world.shard.hook_backlog(HOOK);
            assert_eq!(lost.exceeds(reported), level == HOOK_REPAIRS);
        }
    }
}

#[test]
fn presence_events_alternate_whatever_is_proposed() {
    let mut world = World::with_hook();
    world.apply(Command::SetRules(explicit()));
    let begun = [
        r#"$occupied {"topic":"chat.7"}"#,
        r#"$joined {"topic":"chat.7","member":"a\"b","data":[1]}"#,
    ];
    assert_eq!(world.announce("chat.7", &[joined("a\"b")]), begun);
    world.announce("chat.8", &[joined("ben")]);
    world.restart();
    let stranger = RoomChange::Left("ben".parse().unwrap());
    let known = [RoomChange::Occupied, joined("a\"b"), stranger];
    assert!(world.announce("chat.7", &known).is_empty());
    assert!(world.announce("unwatched", &known).is_empty());
    let ended = [
        r#"$left {"topic":"chat.7","member":"a\"b"}"#,
        r#"$vacated {"topic":"chat.7"}"#,
    ];
    assert_eq!(world.announce("chat.7", &[RoomChange::Vacated]), ended);
    assert!(world.shard.occupied_rooms().eq([&name("chat.8")]));
    assert_eq!(world.totals(), (2, 6, 0));

    world.set_hook(HookId(2));
    assert_eq!(world.totals(), (0, 0, 0));
    assert_eq!(world.announce("chat.8", &[joined("ben")]).len(), 2);
}

#[test]
fn events_near_the_topic_limit_are_counted_and_leave_room_for_publishers() {
    let mut world = World::at_level(crate::level::FAIR_POOLS - 1);
    world.set_hook(HOOK);
    world.apply(Command::SetRules(at_most(3 * u64::from(SHARDS))));
    for topic in ["a", "b", "c"] {
        world.publish(topic);
    }
    assert!(world.announce("chat.7", &[joined("anna")]).is_empty());
    assert_eq!(world.shard.hook_backlog(HOOK).lost.over_limit, 2);
    world.publish("d");
}

#[test]
fn events_use_the_reserve_of_topics_except_for_its_last_eighth() {
    let mut world = World::with_hook();
    // The limit is this and an eighth.
    world.apply(Command::SetRules(at_most(7 * u64::from(SHARDS))));
    let rooms = (0..20).map(|n| world.announce(&format!("chat.{n}"), &[joined("anna")]));
    assert_eq!(rooms.filter(|events| !events.is_empty()).count(), 11);
    world.publish("news");
}

#[test]
fn events_whose_topic_the_leader_has_refused_are_counted_as_lost() {
    let mut world = World::with_hook();
    world.announce("chat.old", &[joined("anna")]);
    let refused = |room| Announcement {
        events: name(room).events().unwrap(),
        changes: vec![joined("ben")],
        is_refused: true,
    };
    let rooms = vec![refused("chat.old"), refused("chat.new")];
    world.apply(Command::Announce { wall_ms: 5, rooms });
    assert!(world.effects.placed.keys().eq([&name("$events.chat.old")]));
    assert_eq!(world.shard.hook_backlog(HOOK).lost.over_limit, 2);
}

#[test]
fn events_are_in_the_shard_of_the_members_with_fixed_rules_and_closed_to_clients() {
    let (mut world, room) = (World::new(), name("chat.7"));
    let (events, members) = (room.events().unwrap(), room.members().unwrap());
    assert_eq!(events.shard(1_024), members.shard(1_024));
    world.rules("$events.>", ephemeral());
    let rules = world.shard.rules_of(&events);
    assert_eq!((rules.class, rules.retain_count), (Class::Durable, 100_000));
    let grants = Grants {
        subscribe: vec!["$events.>".parse().unwrap()],
        ..Grants::default()
    };
    assert!(!grants.may(Act::Read, &events));
    assert!(!grants.may_follow(Act::Subscribe, &grants.subscribe[0]));
    let admin = Grants {
        admin: true,
        ..grants
    };
    let acts = [Act::Read, Act::Delete, Act::Subscribe, Act::Publish];
    assert_eq!(
        acts.map(|act| admin.may(act, &events)),
        [true, true, false, false]
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_message_is_delivered_or_counted_and_restarts_change_nothing(
        steps in prop::collection::vec((0_u8..12, 0_u8..4), 0..80),
    ) {
        let [plain, restarted] = [false, true].map(|restarts| {
            let (mut world, mut undelivered) = (World::with_hook(), 0);
            world.shard.shards = 333_333;
            for (action, number) in &steps {
                let (topic, room) = (format!("orders.{number}"), format!("chat.{}", number / 2));
                match (action, world.shard.hook_cursor(HOOK, &name(&topic))) {
                    (0, _) => drop(world.delete(&topic).ok()),
                    (1, _) => drop(world.apply(Command::Repair { seconds: (*number).into() })),
                    (2, _) => world.idle(4 * 24 * HOUR),
                    (3, _) => drop(world.announce(&room, &[joined(&topic)])),
                    (4, _) => drop(world.announce(&room, &[RoomChange::Vacated])),
                    (5..8, Some(HookCursor { after, head, .. })) => {
                        world.deliver(&topic, pos(head.epoch.0, after.offset.0 + 1), 0);
                        undelivered -= 1;
                    }
                    _ => world.publish_many(&topic, 1),
                }
                undelivered += world.effects.placed.values().flatten().count() as u64;
                if restarts {
                    world.restart();
                }
                assert_eq!(world.shard.hook_backlog(HOOK).lag, undelivered);
            }
            (world.blocks(), world.shard.hook_backlog(HOOK))
        });
        prop_assert_eq!(plain, restarted);
    }
}
