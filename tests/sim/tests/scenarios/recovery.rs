//! A scenario in which the whole cluster is lost and restored, while its clients stay.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::Event;
use fanfare_sim::backups::{Backups, COMMAND_TIMEOUT, Snapshot};
use fanfare_sim::plan::{MIN_HISTORY_BUDGET, Plan};
use fanfare_sim::story::story;
use fanfare_sim::world::World;

use crate::{leader, secs};

/// Takes a snapshot during which the leader of shard 0 loses power.
fn snapshot_during_failover(world: &mut World, backups: &Backups) -> Result<Snapshot> {
    let (leader, [other, _]) = leader(world)?;
    let creating = backups.create(world, other);
    world.pass(Duration::from_millis(50))?;
    world.kill(leader);
    world.pass(secs(3))?;
    world.revive(leader);
    let snapshot = world.finish("the first snapshot", &creating, COMMAND_TIMEOUT)?;
    world.led()?;
    snapshot
}

/// Starts a snapshot while the replica that it will use lacks what was acked in the last seconds.
fn snapshot_of_lagging_replica(
    world: &mut World,
    backups: &Backups,
    previous: &Snapshot,
) -> Result<Snapshot> {
    let (view, replica) = (world.view(0)?, previous.manifest.shards[0].replica);
    let source = view.shards[0].replicas.iter().find(|one| one.id == replica);
    let lagging = world.index_of(&view, source.context("the replica is gone")?.node)?;
    let others = [(lagging + 1) % 3, (lagging + 2) % 3];
    others.iter().for_each(|at| world.hold(lagging, *at));
    world.pass(secs(3))?;
    let creating = backups.create(world, others[0]);
    world.pass(secs(1))?;
    world.heal_all();
    let snapshot = world.finish("the second snapshot", &creating, COMMAND_TIMEOUT)??;
    let used = snapshot.manifest.shards[0].replica;
    ensure!(used == replica, "the snapshot is from another replica");
    Ok(snapshot)
}

/// Restores onto three empty nodes, one of which loses power once the new cluster exists.
fn restore_during_power_cut(world: &mut World, backups: &Backups, from: &Snapshot) -> Result<()> {
    world.destroy(3);
    let restoring = backups.restore(world, from);
    world.until("the new cluster", |world| {
        let node = world.places[0].inspector();
        node.is_some_and(|node| node.view().is_some())
    })?;
    world.kill(1);
    world.pass(secs(1))?;
    world.revive(1);
    world.finish("the restore", &restoring, COMMAND_TIMEOUT)?
}

fn has_all_replicas(world: &World) -> bool {
    world.places.iter().all(|place| {
        let replicas = place.inspector().map_or(0, |node| node.replicas().len());
        replicas == world.plan.shards as usize
    })
}

/// R1: the snapshot has all that was acked before its start. R2: subscribers, patterns and hooks
/// continue with exactly the messages that they lack.
#[test]
fn clients_continue_after_the_restore_of_a_snapshot_taken_under_faults() {
    let plan = Plan {
        topics: 3,
        ephemeral: 1,
        pattern_readers: 2,
        outbound: true,
        users: 0,
        retains_all: true,
        history_budget: 4 * MIN_HISTORY_BUDGET,
        payload: 1_000,
        ..Plan::healthy(71, 3)
    };
    story(plan, |world| {
        let backups = Backups::default();
        let first = snapshot_during_failover(world, &backups)?;
        world.pass(secs(3))?;
        let second = snapshot_of_lagging_replica(world, &backups, &first)?;
        // These messages are lost, so the readers are ahead of the snapshot.
        let acks = world.events.acks();
        world.until("later acks", |world| world.events.acks() >= acks + 100)?;

        restore_during_power_cut(world, &backups, &second)?;
        world.administer(0, async |admin| admin.release_devices().await)?;
        world.administer(0, async |admin| admin.resume().await)?;
        world.until("all replicas", has_all_replicas)?;
        world.pass(secs(5))?;
        let is_loss =
            |event: &Event| matches!(event, Event::Gap { reason, .. } if reason == "data_loss");
        ensure!(world.events.count(is_loss) > 0, "no reader has continued");
        let is_posted = |event: &Event| matches!(event, Event::PostedLoss);
        world.until("a hook's gap", |world| world.events.count(is_posted) > 0)?;
        Ok(())
    });
}
