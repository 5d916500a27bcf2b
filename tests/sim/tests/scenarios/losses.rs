//! Five nodes lose the disks of each of their subsets. The calls behind the commands of
//! docs/recovery.md must lead back to five healthy nodes, while the clients stay (R2, R5).
//!
//! The seed chooses between a snapshot and an empty start, and the order in which nodes are removed.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::{ClusterChange, RepairRequest, Verdict};
use fanfare_core::id::ShardId;
use fanfare_sim::backups::{Backups, COMMAND_TIMEOUT};
use fanfare_sim::pb;
use fanfare_sim::place::name;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story;
use fanfare_sim::world::World;
use fanfare_workload::{DiskLoss, Fate};

use crate::secs;

const NODES: usize = 5;

/// Repeats a step every second until it returns true, as a command with `--wait` does.
fn repeat(world: &mut World, what: &str, step: impl Fn(&mut World) -> Result<bool>) -> Result<()> {
    let deadline = world.now() + COMMAND_TIMEOUT;
    while !step(world).with_context(|| what.to_owned())? {
        ensure!(world.now() < deadline, "timed out: {what}");
        world.pass(secs(1))?;
    }
    Ok(())
}

/// `fanfare cluster repair --lost … --accept-data-loss`, for one shard or the metadata.
fn repair(world: &mut World, at: usize, shard: Option<ShardId>, lost: &[usize]) -> Result<()> {
    let request = RepairRequest {
        shard,
        accept_data_loss: true,
        lost: lost.iter().copied().map(name).collect(),
    };
    let ask = |world: &mut World, at| {
        let request = request.clone();
        world.administer(at, async move |admin| admin.repair(&request, None).await)
    };
    repeat(world, "a repair", |world| {
        let report = ask(world, at)?;
        match report.findings.verdict {
            Verdict::Ready { node, .. } if !report.done => {
                let view = world.view(at)?;
                let best = world.index_of(&view, node.0)?;
                Ok(ask(world, best)?.done)
            }
            Verdict::Ready { .. } | Verdict::Serves { .. } | Verdict::NoCopy => Ok(true),
            Verdict::Majority { .. } => Ok(false),
            Verdict::MayComeBack => bail!("{report:?}"),
        }
    })
}

fn members(view: &pb::ClusterView) -> impl Iterator<Item = &pb::Node> {
    (view.nodes.iter()).filter(|node| node.state() != pb::NodeState::Gone)
}

/// `fanfare cluster remove`.
fn remove(world: &mut World, at: usize, dead: usize) -> Result<()> {
    let change = ClusterChange::Remove { node: name(dead) };
    world.administer(at, async move |admin| admin.change(&change).await)?;
    repeat(world, "a removal", |world| {
        Ok(members(&world.view(at)?).all(|node| node.name != name(dead)))
    })
}

/// Returns true if all nodes are alive and have their share of three replicas of each shard.
fn is_healthy(view: &pb::ClusterView) -> bool {
    let has_share = |node: &&pb::Node| {
        let replicas = view.shards.iter().flat_map(|shard| &shard.replicas);
        replicas.filter(|replica| replica.node == node.id).count() == view.shards.len() * 3 / NODES
    };
    let is_settled = |shard: &pb::Shard| {
        let votes = |replica: &pb::Replica| replica.votes == Some(true);
        shard.leader.is_some() && shard.leaving.is_empty() && shard.replicas.iter().all(votes)
    };
    members(view)
        .filter(|node| node.alive)
        .filter(has_share)
        .count()
        == NODES
        && view.shards.iter().all(is_settled)
}

/// `snapshot_started` is `None` if lost shards start empty.
fn lose_some(
    world: &mut World,
    backups: &Backups,
    snapshot_started: Option<Duration>,
    lost: &[usize],
) -> Result<()> {
    let at = (0..NODES)
        .find(|at| !lost.contains(at))
        .context("no survivor")?;
    let view = world.view(at)?;
    let dead = members(&view).filter(|node| lost.iter().any(|at| name(*at) == node.name));
    let loss = DiskLoss::new(&view.shards, &dead.map(|node| node.id).collect::<Vec<_>>());
    println!("{loss:?}, snapshot: {snapshot_started:?}");
    world.lose_disks(lost);
    world.pass(secs(3))?;
    for topic in (0..world.plan.topics).map(|n| world.plan.topic(n)) {
        if let Some(excuse) = loss.excuse(&topic, snapshot_started) {
            world.events.record_at(world.now(), "run", excuse);
        }
    }
    repair(world, at, None, lost)?;
    for (shard, _) in (0..)
        .zip(&loss.0)
        .filter(|(_, fate)| **fate != Fate::Majority)
    {
        repair(world, at, Some(ShardId(shard)), lost)?;
    }
    if loss.0.contains(&Fate::Nothing) {
        let recreating = backups.recreate(world, at, snapshot_started.is_none());
        world.finish("the lost shards", &recreating, COMMAND_TIMEOUT)??;
    }
    world.led()?;
    let first = (world.plan.seed / 2) as usize % lost.len();
    for &dead in lost.iter().cycle().skip(first).take(lost.len()) {
        remove(world, at, dead)?;
    }
    lost.iter().for_each(|at| world.revive(*at));
    Ok(())
}

/// Loses the nodes whose numbers are the digits of `subset`.
fn lose(subset: &str) {
    let digits = subset.chars().filter_map(|digit| digit.to_digit(10));
    let lost: Vec<usize> = digits.map(|digit| digit as usize - 1).collect();
    let plan = Plan {
        shards: 5,
        topics: 12,
        ephemeral: 2,
        subscribers: 12,
        pattern_readers: 1,
        users: 0,
        retains_all: true,
        pace: Duration::from_millis(100),
        ..Plan::healthy(lost.iter().sum::<usize>() as u64, NODES)
    };
    story(plan, |world| {
        let backups = Backups::default();
        let creating = backups.create(world, 0);
        let snapshot = world.finish("a snapshot", &creating, COMMAND_TIMEOUT)??;
        world.pass(secs(2))?;
        if lost.len() == NODES {
            world.destroy(NODES);
            let restoring = backups.restore(world, &snapshot);
            world.finish("the restore", &restoring, COMMAND_TIMEOUT)??;
            world.administer(0, async |admin| admin.resume().await)?;
        } else {
            let started = world
                .plan
                .seed
                .is_multiple_of(2)
                .then_some(snapshot.started);
            lose_some(world, &backups, started, &lost)?;
        }
        world.led()?;
        repeat(world, "five healthy nodes", |world| {
            Ok(is_healthy(&world.view(0)?))
        })
    });
}

macro_rules! subsets {
    ($($subset:ident)*) => {$(
        #[test]
        fn $subset() {
            crate::losses::lose(stringify!($subset));
        }
    )*};
}

subsets! { n1_2_3_4 n1_2_3_5 }

/// `.ci/sim` runs these with `FULL=1`.
mod all_subsets {
    subsets! {
        n1 n2 n3 n4 n5
        n1_2 n1_3 n1_4 n1_5 n2_3 n2_4 n2_5 n3_4 n3_5 n4_5
        n1_2_3 n1_2_4 n1_2_5 n1_3_4 n1_3_5 n1_4_5 n2_3_4 n2_3_5 n2_4_5 n3_4_5
        n1_2_4_5 n1_3_4_5 n2_3_4_5
        n1_2_3_4_5
    }
}
