//! Tests that a new shard is initialized, and that a shard over its share is trimmed.

use super::*;
use crate::shard::tests::{World, draft, place, table};
use crate::testing::end_after;

/// Ephemeral streams that hold this many bytes in a few large topics.
struct Held(u64);

impl Streams for Held {
    fn bytes(&self) -> u64 {
        self.0
    }

    fn weight(&self, _: u64) -> (u32, u64) {
        (u64::BITS - self.0.leading_zeros(), self.0)
    }
}

fn wanted(rules: &RuleTable, share: u64) -> Wanted<'_> {
    Wanted {
        hooks: Hooks::NONE,
        level: crate::level::KNOWN,
        rules,
        share,
        epochs: 0,
        wall_ms: 5,
        is_held: false,
        writers: LiveWriters::NONE,
    }
}

fn next(
    maintenance: &mut Maintenance,
    wanted: &Wanted<'_>,
    held: u64,
    shard: &Shard,
) -> Option<Due> {
    let begin = || (100, Secret([7; 32]));
    maintenance.next(Duration::ZERO, 0, wanted, &Held(held), shard, begin)
}

#[test]
fn a_new_shard_is_set_up_step_by_step_and_a_failure_waits_for_a_tick() {
    let rules = table(1);
    let hooks = Hooks {
        version: 2,
        ..Hooks::default()
    };
    let mut wanted = wanted(&rules, u64::MAX);
    wanted.epochs = 5;
    wanted.hooks = &hooks;
    let mut maintenance = Maintenance::default();
    let fresh = Shard::new(1);
    let due = |maintenance: &mut Maintenance| next(maintenance, &wanted, 0, &fresh);
    let begins = due(&mut maintenance);
    assert!(matches!(begins, Some(Due::Propose(Command::Begin { .. }))));
    assert_eq!(due(&mut maintenance), None, "one is in flight");
    maintenance.on_ended(true);
    assert_eq!(due(&mut maintenance), None, "it failed");
    maintenance.on_tick();
    assert_eq!(due(&mut maintenance), begins);
    maintenance.on_ended(false);

    let mut world = World::new();
    for command in [
        Command::SetRules(rules.clone()),
        Command::SetHooks(hooks.table()),
        Command::ReserveEpochs(wanted.epochs),
    ] {
        let due = next(&mut maintenance, &wanted, 0, &world.shard);
        assert_eq!(due, Some(Due::Propose(command.clone())));
        world.apply(command);
        maintenance.on_ended(false);
    }
}

#[test]
fn a_shard_rises_to_the_level_of_its_cluster() {
    let world = World::new();
    let rules = RuleTable::default();
    let mut wanted = wanted(&rules, u64::MAX);
    wanted.level += 1;
    let due = next(&mut Maintenance::default(), &wanted, 0, &world.shard);
    assert_eq!(due, Some(Due::Propose(Command::SetLevel(wanted.level))));
}

#[test]
fn above_the_share_the_largest_topics_are_trimmed() {
    let mut world = World::in_memory();
    let drafts = vec![draft("big", "some bytes"); 200];
    world.apply(place(drafts));
    let rules = RuleTable::default();
    let retained = world.shard.bytes();
    let wanted = Wanted {
        level: world.shard.level(),
        ..wanted(&rules, retained / 2)
    };
    let mut maintenance = Maintenance::default();
    let due = next(&mut maintenance, &wanted, retained * 4, &world.shard);
    assert!(matches!(due, Some(Due::GiveBack { bytes, .. }) if bytes > retained * 4));
    // Streams drop messages directly, so no proposal is in flight.
    let due = next(&mut maintenance, &wanted, 0, &world.shard);
    let Some(Due::Propose(trim)) = due else {
        panic!("{due:?}");
    };
    world.apply(trim);
    assert!(world.shard.bytes() <= retained / 2);
}

#[test]
fn a_begun_shard_is_reported_until_the_cluster_records_it() {
    let world = World::new();
    let mut maintenance = Maintenance::default();
    let mut reports = |secs, is_known| {
        maintenance.should_report_begun(Duration::from_secs(secs), is_known, &world.shard)
    };
    assert!(reports(1, false));
    assert!(!reports(2, false));
    assert!(!reports(6, true) && reports(6, false));
}

#[test]
fn idle_topics_are_ended_in_batches_unless_their_rule_has_been_turned_off() {
    let mut world = World::new();
    world.rules("run.>", end_after(30));
    let drafts = (0..=MAX_ENDED).map(|n| draft(&format!("run.{n}"), "hi"));
    world.apply(place(drafts.collect()));
    world.idle(30_000);
    let ended = |world: &World, rules: &RuleTable| {
        let (wanted, begin) = (wanted(rules, u64::MAX), || (100, Secret([7; 32])));
        let mut maintenance = Maintenance::default();
        maintenance.next(
            Duration::ZERO,
            world.now,
            &wanted,
            &Held(0),
            &world.shard,
            begin,
        )
    };
    let rules = world.shard.header().rules;
    assert_eq!(
        end_idle(world.now - 1, &wanted(&rules, 0), &world.shard),
        None
    );
    assert_eq!(
        end_idle(world.now, &wanted(&table(2), 0), &world.shard),
        None
    );
    for left in [1, 0] {
        let Some(Due::Propose(command)) = ended(&world, &rules) else {
            panic!("topics are idle");
        };
        world.apply(command);
        assert_eq!(world.shard.open_fill().used, left);
    }
    assert_eq!(ended(&world, &rules), None);
}

#[test]
fn nothing_is_abandoned_during_the_hold_and_writers_then_have_their_whole_time() {
    let mut world = World::new();
    world.rules("run.>", end_after(30));
    world.publish("run.1");
    let rules = world.shard.header().rules;
    // Each call stands for a new leader.
    let open_after = |world: &mut World, ms: u64, is_held: bool| {
        let wanted = Wanted {
            is_held,
            ..wanted(&rules, u64::MAX)
        };
        world.idle(ms);
        let (begin, now) = (|| (100, Secret([7; 32])), world.now);
        let mut maintenance = Maintenance::default();
        let due = maintenance.next(Duration::ZERO, now, &wanted, &Held(0), &world.shard, begin);
        if let Some(Due::Propose(command)) = due {
            world.apply(command);
        }
        world.restart();
        world.shard.open_fill().used
    };
    assert_eq!(open_after(&mut world, 60_000, true), 1);
    assert_eq!(open_after(&mut world, 60_000, true), 1);
    assert_eq!(open_after(&mut world, 0, false), 1);
    assert_eq!(open_after(&mut world, 29_999, false), 1);
    assert_eq!(open_after(&mut world, 1, false), 0);
}

/// Returns the number of topics that a leader would abandon after another `ms`.
fn abandoned_in(ms: u64, world: &World, writers: &LiveWriters) -> usize {
    let rules = world.shard.header().rules;
    let wanted = Wanted {
        writers,
        ..wanted(&rules, 0)
    };
    end_idle(world.now + ms, &wanted, &world.shard).map_or(0, |ends| ends.topics().count())
}

#[test]
fn a_refused_attempt_keeps_only_its_own_topic_open_until_the_next_message() {
    let (mut world, mut writers) = (World::new(), LiveWriters::default());
    world.rules("run.>", end_after(30));
    world.publish("run.alive");
    world.publish("run.dead");
    world.idle(29_000);
    writers.on_refused(&"run.alive".parse().unwrap(), world.now, &world.shard);
    assert_eq!(abandoned_in(34_999, &world, &writers), 1);
    assert_eq!(abandoned_in(35_000, &world, &writers), 2);

    world.publish("run.alive");
    assert_eq!(abandoned_in(30_000, &world, &writers), 2);
}

#[test]
fn a_new_leader_waits_for_the_writers_that_its_predecessor_may_have_refused() {
    let mut world = World::new();
    world.rules("run.>", end_after(30));
    world.publish("run.1");
    world.idle(60_000);
    let writers = LiveWriters::new(world.now);
    assert_eq!(abandoned_in(9_999, &world, &writers), 0);
    assert_eq!(abandoned_in(10_000, &world, &writers), 1);
}
