//! Scenarios with nodes that should not lead, because of their disks or their distance.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_client::ShardId;
use fanfare_sim::disk::Hang;
use fanfare_sim::plan::Plan;
use fanfare_sim::probes::{Probes, Service};
use fanfare_sim::story::story;
use fanfare_sim::world::World;

use super::{
    Moves, await_health, await_return, ensure_served, leaders, metadata_leader, plan, prepare,
    services, survey,
};
use crate::{millis, secs};

/// The round trip to another continent.
const FAR: Duration = millis(200);

/// Fails if the node leads any group, or if the status does not report it with this word.
fn ensure_avoided(world: &mut World, node: usize, word: &str) -> Result<()> {
    let (leaders, other) = (leaders(world), (node + 1) % 3);
    let is_led_elsewhere = |leader: &Option<usize>| leader.is_some_and(|at| at != node);
    ensure!(
        leaders.iter().all(is_led_elsewhere),
        "node {node} should not lead: {leaders:?}"
    );
    ensure!(
        metadata_leader(world, other)? != node,
        "node {node} still leads the metadata"
    );
    let problem = fanfare_cli::first_problem(&survey(world, other)?);
    let name = &world.places[node].name;
    let is_named = |problem: &String| problem.contains(name) && problem.contains(word);
    ensure!(
        problem.as_ref().is_some_and(is_named),
        "the status does not say `{word}` of {name}: {problem:?}"
    );
    Ok(())
}

/// The load fills the write buffers of the hung node within seconds.
fn one_disk_hangs(seed: u64, hang: Hang) {
    let plan = Plan {
        payload: 4_000,
        pace: millis(50),
        history_budget: 1 << 20,
        ..plan(seed, 3, 0)
    };
    story(plan, |world| {
        let placement = prepare(world)?;
        let (hung, probes) = (placement.metadata_leader, Probes::begin(world)?);
        let began = world.now();
        world.hang_disk(hung, hang, secs(25));
        world.pass(secs(10))?;
        ensure_avoided(world, hung, "disk")?;
        world.pass(began + secs(25) - world.now())?;
        let all = (0..3).flat_map(|shard| services(world, shard, true));
        let (own, others): (Vec<_>, Vec<_>) = all.partition(|service| match *service {
            Service::Node { node, .. } | Service::Subscriber { home: node, .. } => node == hung,
            Service::SomeNode { .. } => false,
        });
        ensure_served(world, &probes, &others, (began, secs(5)))?;
        ensure_served(world, &probes, &own, (began, secs(20)))?;
        probes.finish(world)?;
        await_return(world, &placement, began + secs(25))
    });
}

#[test]
fn leaders_leave_a_disk_whose_syncs_hang_and_return() {
    one_disk_hangs(3, Hang::Syncs);
}

#[test]
fn leaders_leave_a_disk_whose_writes_hang_and_return() {
    one_disk_hangs(4, Hang::Writes);
}

#[test]
fn no_leader_moves_when_all_disks_hang() {
    story(plan(6, 3, 0), |world| {
        let mut moves = Moves::from(&prepare(world)?);
        (0..3).for_each(|at| world.hang_disk(at, Hang::Writes, secs(15)));
        moves.watch(world, secs(12))?;
        let problem = fanfare_cli::first_problem(&survey(world, 0)?);
        ensure!(problem.is_some(), "the status is healthy");
        moves.watch(world, secs(15))?;
        ensure!(moves.counts == [0; 3], "moves: {:?}", moves.counts);
        Ok(())
    });
}

#[test]
fn no_leader_moves_when_all_nodes_are_equally_distant() {
    story(plan(9, 3, 0), |world| {
        let mut moves = Moves::from(&prepare(world)?);
        world.part(FAR / 2);
        moves.watch(world, secs(60))?;
        ensure!(moves.counts == [0; 3], "moves: {:?}", moves.counts);
        Ok(())
    });
}

#[test]
fn leaders_leave_a_distant_node_and_return() {
    story(plan(12, 3, 0), |world| {
        let placement = prepare(world)?;
        let (far, mut moves) = (placement.metadata_leader, Moves::from(&placement));
        world.set_distance(far, Some(FAR));
        moves.watch(world, secs(45))?;
        ensure_avoided(world, far, "distant")?;
        let total: u32 = moves.counts.iter().sum();
        ensure!(total == 1, "moves: {:?}", moves.counts);
        world.set_distance(far, None);
        await_return(world, &placement, world.now())
    });
}

/// A tie-breaker in another region leads nothing, is no fault, and still keeps the majority alive.
#[test]
fn a_distant_node_that_only_votes_leads_nothing_in_a_healthy_cluster() {
    const VOTER: usize = 0;
    let plan = Plan {
        votes_only: Some(VOTER),
        ..plan(15, 3, 0)
    };
    story(plan, |world| {
        let others_lead = |world: &World| {
            let mut leaders = leaders(world).into_iter();
            leaders.all(|leader| leader.is_some_and(|at| at != VOTER))
        };
        world.set_distance(VOTER, Some(FAR));
        world.until("other nodes to lead", others_lead)?;
        // The balancer has had time to return the shard that prefers this node.
        for _ in 0..450 {
            world.pass(millis(100))?;
            let leaders = leaders(world);
            ensure!(!leaders.contains(&Some(VOTER)), "it leads: {leaders:?}");
        }
        ensure!(metadata_leader(world, 1)? != VOTER, "it leads the metadata");
        await_health(world)?;
        let name = world.places[VOTER].name.clone();
        let transfer = world.administer(1, async move |admin| {
            admin.transfer(ShardId(0), &name).await
        });
        let refusal = format!("{transfer:?}");
        ensure!(refusal.contains("votes_only"), "{refusal}");
        let (probes, began) = (Probes::begin(world)?, world.now());
        world.kill(1);
        world.pass(secs(15))?;
        let all = Vec::from_iter((0..3).map(|shard| Service::SomeNode { shard }));
        ensure_served(world, &probes, &all, (began, secs(10)))?;
        ensure!(others_lead(world), "it leads: {:?}", leaders(world));
        world.revive(1);
        probes.finish(world)
    });
}
