//! Scenarios in which nearly all history is in files, which are damaged, copied, or being written
//! when the power fails.

use anyhow::ensure;
use fanfare_checker::Event;
use fanfare_sim::disk::{Fullness, MESSAGES, ROWS};
use fanfare_sim::plan::{MIN_HISTORY_BUDGET, Plan};
use fanfare_sim::story::{story, story_that};
use fanfare_sim::world::World;

use crate::{leader, replicas, secs};

/// Returns a plan for three nodes that flush several times a second.
fn in_files(seed: u64) -> Plan {
    Plan {
        history_budget: MIN_HISTORY_BUDGET,
        retains_all: true,
        payload: 2_000,
        users: 0,
        ..Plan::healthy(seed, 3)
    }
}

/// Returns whether node `at` runs a replica of every shard, and knows of no damage.
fn is_sound(world: &World, at: usize) -> bool {
    let replicas = world.places[at].inspector().map(|node| node.replicas());
    let sound = replicas.iter().flatten().filter(|one| one.damage.is_none());
    sound.count() == world.plan.shards as usize
}

/// Every file of messages is damaged on one node after another, so in the end none is original.
#[test]
fn damaged_messages_are_healed_without_a_new_replica() {
    let plan = Plan {
        scrub_every: secs(5),
        ..in_files(31)
    };
    story(plan, |world| {
        world.until("a large history", |world| world.history().ratio >= 10)?;
        let before = replicas(&world.view(0)?);
        for victim in 0..3 {
            ensure!(
                world.rot_tables(victim, MESSAGES, 1) > 0,
                "there are no files"
            );
            world.revive(victim);
            // The next scrub finds whatever no reader has found by then.
            world.pass(secs(8))?;
            world.until("the healing", |world| {
                world.places[victim].activity().healed > 0 && is_sound(world, victim)
            })?;
        }
        ensure!(
            replicas(&world.view(0)?) == before,
            "a replica was given up"
        );
        Ok(())
    });
}

#[test]
fn damaged_rows_on_two_nodes_are_healed_without_a_new_replica() {
    let plan = Plan {
        scrub_every: secs(5),
        ..in_files(32)
    };
    story(plan, |world| {
        world.until("a large history", |world| world.history().ratio >= 10)?;
        let (leader, others) = leader(world)?;
        let before = replicas(&world.view(others[1])?);
        let victims = [leader, others[0]];
        for victim in victims {
            ensure!(world.rot_tables(victim, ROWS, 1) > 0, "there are no files");
            world.revive(victim);
        }
        // The next scrub finds whatever no entry has needed by then.
        world.pass(secs(8))?;
        world.until("the healing", |world| {
            victims.iter().all(|victim| is_sound(world, *victim))
        })?;
        let after = replicas(&world.view(others[1])?);
        ensure!(after == before, "a replica was given up");
        Ok(())
    });
}

/// The log is purged after each checkpoint. If that happened before the checkpoint is durable, a
/// power cut would leave the replica with neither.
#[test]
fn a_power_cut_after_a_checkpoint_loses_no_replica() {
    let plan = Plan {
        snapshot_after: 64 << 10,
        ..in_files(33)
    };
    story(plan, |world| {
        let before = replicas(&world.view(0)?);
        for victim in (0..3).cycle().take(6) {
            let created = world.places[victim].activity().created;
            world.until("more flushes", |world| {
                world.places[victim].activity().created >= created + 10
            })?;
            world.kill(victim);
            world.revive(victim);
            world.pass(secs(3))?;
            let after = replicas(&world.view((victim + 1) % 3)?);
            ensure!(before == after, "a replica was given up");
        }
        Ok(())
    });
}

/// A node misses more than the log holds. Its transfer meets a full disk and then a power cut, and
/// it still needs no new replica, and none of the messages that it had.
#[test]
fn a_node_that_is_behind_the_log_fetches_only_what_it_lacks() {
    let plan = Plan {
        shards: 1,
        segment: 128 << 10,
        snapshot_after: 64 << 10,
        payload: 8_000,
        ..in_files(34)
    };
    story(plan, |world| {
        world.until("a large history", |world| world.history().ratio >= 40)?;
        let (stays, [away, _]) = leader(world)?;
        let before = replicas(&world.view(stays)?);
        let had = world.places[away].history_bytes();
        let status = |world: &World, at: usize| {
            let node = world.places[at].inspector();
            node.and_then(|node| node.replicas().pop())
                .map(|one| one.group)
        };
        let applied = status(world, away).map_or(0, |group| group.applied);
        world.kill(away);
        world.until("a purged log", |world| {
            status(world, stays).is_some_and(|group| group.purged > applied + 20)
        })?;
        world.places[away]
            .disk
            .set_fullness(Fullness::FailingWrites);
        world.revive(away);
        world.pass(secs(3))?;
        world.places[away].disk.set_fullness(Fullness::Roomy);
        world.until("a transfer", |world| {
            world.places[away].activity().received > 0
        })?;
        world.kill(away);
        world.revive(away);
        let target = status(world, stays).map_or(0, |group| group.applied);
        world.until("the catch-up", |world| {
            status(world, away).is_some_and(|group| group.applied >= target)
        })?;
        let (received, has) = (
            world.places[away].activity().received,
            world.places[away].history_bytes(),
        );
        ensure!(
            received < has - had / 2,
            "{received} bytes were sent, from {had} to {has}"
        );
        ensure!(
            replicas(&world.view(stays)?) == before,
            "a replica was given up"
        );
        Ok(())
    });
}

/// Publishers use their topics in turn, so new ones appear for the first 20 s.
#[test]
fn patterns_follow_topics_that_are_created_while_nodes_die() {
    let plan = Plan {
        topics: 400,
        payload: 200,
        subscribers: 0,
        pattern_readers: 4,
        ..in_files(38)
    };
    let script = |world: &mut World| {
        for victim in 0..3 {
            world.kill(victim);
            world.pass(secs(3))?;
            world.revive(victim);
            world.pass(secs(4))?;
        }
        // The followers of member lists subscribe by name. Those lists are ephemeral, so each new
        // leader starts them again after a gap (C28).
        let is_gap = |event: &Event| match event {
            Event::Gap { topic, .. } => !topic.starts_with(fanfare_workload::members::PREFIX),
            _ => false,
        };
        ensure!(world.events.count(is_gap) == 0, "a pattern had a gap");
        Ok(())
    };
    story_that(plan, script, |report| {
        ensure!(report.messages > 3 * report.acked_durable, "{report}");
        Ok(())
    });
}
