//! Scenarios with disks that lose or corrupt data, are slow, or are missing.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use fanfare_rpc::public::ClusterChange;
use fanfare_sim::pb;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story;
use fanfare_sim::world::{DATA, LOG, World};

use crate::{holds, leader, replicas, secs, terms, three};

/// A message is on the disks of a majority when it is acknowledged.
#[test]
fn acknowledged_messages_survive_repeated_power_cuts() {
    story(three(6), |world| {
        for _ in 0..8 {
            (0..3).for_each(|at| world.kill(at));
            world.pass(Duration::from_millis(200))?;
            (0..3).for_each(|at| world.revive(at));
            world.pass(secs(5))?;
        }
        Ok(())
    });
}

/// A node whose disk was wiped no longer takes part, and another node replaces it.
#[test]
fn a_wiped_node_refuses_to_run_and_is_replaced() {
    let plan = Plan {
        spare: 1,
        ..Plan::healthy(11, 4)
    };
    story(plan, |world| {
        world.kill(1);
        world.places[1].disk.wipe();
        let why = world.refused(1)?;
        ensure!(why.contains("cluster replace n2"), "{why}");
        world.revive(3);
        world.pass(secs(8))?;
        let (old, new) = ("n2".to_owned(), "n4".to_owned());
        world.administer(0, async move |admin| {
            admin.change(&ClusterChange::Replace { old, new }).await
        })?;
        world.pass(secs(25))?;
        let view = world.view(0)?;
        ensure!(!holds(&view, "n2"), "n2 still has replicas");
        ensure!(holds(&view, "n4"), "n4 has none");
        Ok(())
    });
}

/// A node that has lost only its log could break its earlier promises by voting. After a power cut
/// on all nodes, a message that two had acknowledged would be lost if the other one returns late.
#[test]
fn a_node_without_its_log_does_not_vote() {
    story(three(17), |world| {
        for victim in 0..3 {
            (0..3).for_each(|at| world.kill(at));
            world.start_without(victim, LOG);
            let (lags, late) = ((victim + 1) % 3, (victim + 2) % 3);
            world.revive(lags);
            world.pass(secs(8))?;
            world.revive(late);
            world.pass(secs(4))?;
            world.put_back(victim);
            world.revive(victim);
            world.pass(secs(6))?;
        }
        Ok(())
    });
}

/// Starting a node on an empty directory does not invalidate its real disk or its membership.
#[test]
fn a_node_rejoins_with_its_real_disk_after_starting_on_an_empty_one() {
    story(three(18), |world| {
        let lost = pb::StoreState::DataLoss;
        let misses = |view: &pb::ClusterView| view.nodes.iter().any(|node| node.store() == lost);
        for victim in [1, 2] {
            world.start_without(victim, DATA);
            world.pass(secs(15))?;
            ensure!(misses(&world.view(0)?), "the node is not reported as lost");
            world.put_back(victim);
            world.revive(victim);
            world.pass(secs(10))?;
            ensure!(!misses(&world.view(0)?), "the node is still lost");
        }
        Ok(())
    });
}

/// A message is corrupted on one disk after another, and each time that replica is rebuilt.
#[test]
fn corrupt_replicas_of_one_shard_are_rebuilt_in_turn() {
    story(three(19), |world| {
        let topic = world.plan.topic(3);
        // Wait until the log has recorded, after the spot to corrupt, which replicas wrote there.
        world.pass(secs(20))?;
        for victim in [0, 1, 2, 0] {
            let before = replicas(&world.view((victim + 1) % 3)?);
            ensure!(world.rot(victim, &topic), "the log has no {topic}");
            world.revive(victim);
            world.pass(secs(20))?;
            let after = replicas(&world.view(victim)?);
            ensure!(before != after, "no replica was given up");
        }
        Ok(())
    });
}

/// A deposed leader's snapshot must wait until the log that it is based on is durable, because the
/// power may fail at any moment in between.
#[test]
fn no_replica_is_lost_when_the_log_is_slower_than_snapshots() {
    let plan = Plan {
        payload: 1_000,
        snapshot_after: 16 << 10,
        pace: Duration::from_millis(20),
        ..three(20)
    };
    story(plan, |world| {
        for _ in 0..4 {
            let (old, others) = leader(world)?;
            let before = replicas(&world.view(others[0])?);
            // The old leader appends entries that no other node has...
            others.iter().for_each(|at| world.hold(old, *at));
            world.pass(secs(3))?;
            // ...and then replaces them with others, while its log syncs lag far behind.
            world.places[old].disk.slow_log(secs(2));
            world.heal_all();
            world.pass(Duration::from_millis(2_500))?;
            world.kill(old);
            world.places[old].disk.slow_log(Duration::ZERO);
            world.revive(old);
            world.pass(secs(6))?;
            let after = replicas(&world.view(others[0])?);
            ensure!(before == after, "a replica was given up");
        }
        Ok(())
    });
}

/// A follower that is far behind is served from disk. Slow reads must not delay heartbeats, votes
/// or clients.
#[test]
fn slow_disk_reads_cause_no_election() {
    let plan = Plan {
        shards: 6,
        payload: 1_000,
        snapshot_after: 4 << 20,
        log_cache: 4 << 10,
        ..three(21)
    };
    story(plan, |world| {
        let topic = world.plan.topic(3);
        let ShardId(shard) = topic.parse::<TopicName>()?.shard(world.plan.shards);
        let head = |world: &World| world.events.acked(&topic).map_or(0, |at| at.offset.0);
        for _ in 0..3 {
            // Elections decide how many shards each node leads, but this one leads at least the
            // topic's shard.
            let slow = world.leader(shard, 0)?;
            let away = (slow + 1) % 3;
            let missed = head(world);
            world.kill(away);
            world.pass(secs(8))?;
            let missed = head(world) - missed;
            ensure!(missed > 20, "only {missed} messages are missed");
            let before = terms(world)?;
            let disk = world.places[slow].disk.log_reads();
            world.places[slow]
                .disk
                .slow_reads(Duration::from_millis(500));
            world.revive(away);
            world.pass(secs(12))?;
            let reads = world.places[slow].disk.log_reads() - disk;
            // An entry almost always has at most one draft from each publisher.
            let entries = missed / world.plan.publishers as u64;
            ensure!(reads >= entries, "{reads} reads for {entries} entries");
            let after = terms(world)?;
            ensure!(before == after, "terms rose from {before:?} to {after:?}");
            world.places[slow].disk.slow_reads(Duration::ZERO);
        }
        Ok(())
    });
}

/// Returns the number of shards that each node leads.
fn led(world: &mut World) -> Result<[usize; 3]> {
    let view = world.view(0)?;
    let count = |name: &str| {
        let id = view.nodes.iter().find(|node| node.name == name);
        let id = id.map(|node| node.id);
        view.shards.iter().filter(|row| row.leader == id).count()
    };
    Ok(["n1", "n2", "n3"].map(count))
}

/// Every ack waits for the leader's disk, so a node whose disk is much slower than most leads no
/// shard until it recovers.
#[test]
fn leaderships_leave_a_slow_disk_and_return_when_it_recovers() {
    let plan = Plan {
        shards: 3,
        subscribers: 3,
        pace: Duration::from_millis(200),
        ..three(22)
    };
    story(plan, |world| {
        let slow = world.leader(0, 0)?;
        world.places[slow].disk.set_lag(Duration::from_millis(60));
        world.pass(secs(90))?;
        let now = led(world)?;
        ensure!(now[slow] == 0, "the slow node still leads: {now:?}");
        let mut others = (0..3).filter(|at| *at != slow).map(|at| now[at]);
        ensure!(others.all(|count| count > 0), "one leads all: {now:?}");
        let reported = world.view(0)?.nodes;
        let named = |at: usize| {
            reported
                .iter()
                .find(|node| node.name == world.places[at].name)
        };
        let reported = [0, 1, 2].map(|at| named(at).is_some_and(|node| node.slow_disk));
        ensure!(
            (0..3).all(|at| reported[at] == (at == slow)),
            "{reported:?}"
        );

        world.places[slow].disk.set_lag(world.plan.disk_lag);
        world.pass(secs(150))?;
        let now = led(world)?;
        ensure!(now == [1, 1, 1], "leaders are not balanced again: {now:?}");
        Ok(())
    });
}
