//! Scenarios in which every node runs, but a link or a disk is partly broken. They measure when topics
//! are served, read the status as `fanfare cluster status` does, and watch the leaders.

mod links;
mod nodes;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_client::{ShardId, Survey};
use fanfare_sim::plan::Plan;
use fanfare_sim::probes::{Probes, Service};
use fanfare_sim::world::World;

use crate::{millis, secs};

/// The time after a repair in which the cluster must be healthy, with its leaders where they were.
const RETURN_TIME: Duration = secs(180);

/// Returns a plan with one shard for each storage node, and a light load.
fn plan(seed: u64, nodes: usize, edges: usize) -> Plan {
    Plan {
        edges,
        shards: nodes as u32,
        topics: nodes + 2,
        ephemeral: 1,
        subscribers: nodes + edges,
        users: 0,
        pace: millis(200),
        settle: secs(0),
        ..Plan::healthy(seed, nodes)
    }
}

/// The storage nodes of each shard, by their index.
struct Placement {
    replicas: Vec<Vec<usize>>,
    preferred: Vec<usize>,
    metadata_leader: usize,
}

/// Restarts the metadata leader as often as the seed says, so that different nodes lead that group.
/// Then moves each shard to its preferred node, and waits until the cluster is healthy.
fn prepare(world: &mut World) -> Result<Placement> {
    for _ in 0..world.plan.seed % 3 {
        let leader = metadata_leader(world, 0)?;
        world.stop(leader);
        world.until("the stop", |world| world.places[leader].is_off())?;
        world.revive(leader);
        world.until("the start", |world| world.places[leader].is_ready())?;
    }
    await_health(world)?;
    let view = world.places[0].inspector().and_then(|node| node.view());
    let (view, _) = view.context("no view")?;
    let index = |id| {
        let name = &view.member_nodes().find(|node| node.id == id)?.name;
        world.places.iter().position(|place| place.name == *name)
    };
    let (mut replicas, mut preferred) = (Vec::new(), Vec::new());
    for row in &view.shards {
        replicas.push(Vec::from_iter(
            row.replicas.iter().filter_map(|one| index(one.node)),
        ));
        preferred.push(row.preferred.and_then(index).context("none is preferred")?);
    }
    for (shard, &to) in (0..).zip(&preferred) {
        if leaders(world)[shard as usize] != Some(to) {
            let name = world.places[to].name.clone();
            world.administer(0, async move |admin| {
                admin.transfer(ShardId(shard), &name).await
            })?;
        }
    }
    world.until("the transfers", |world| are_led_by(world, &preferred))?;
    Ok(Placement {
        replicas,
        preferred,
        metadata_leader: metadata_leader(world, 0)?,
    })
}

fn metadata_leader(world: &mut World, seen_by: usize) -> Result<usize> {
    let view = world.view(seen_by)?;
    let leader = view.metadata.as_ref().and_then(|group| group.leader);
    world.index_of(&view, leader.context("the metadata has no leader")?)
}

/// Returns the node that leads each shard in its highest term.
fn leaders(world: &World) -> Vec<Option<usize>> {
    let mut newest = vec![None; world.plan.shards as usize];
    for (at, place) in world.places.iter().enumerate() {
        let replicas = place.inspector().map(|node| node.replicas());
        for replica in replicas.iter().flatten().filter(|replica| replica.leads) {
            let newest = &mut newest[replica.shard.0 as usize];
            *newest = (*newest).max(Some((replica.group.role.term, at)));
        }
    }
    newest.iter().map(|one| one.map(|(_, at)| at)).collect()
}

fn are_led_by(world: &World, nodes: &[usize]) -> bool {
    leaders(world)
        .into_iter()
        .eq(nodes.iter().copied().map(Some))
}

/// Counts how often another node has become the leader of each shard.
struct Moves {
    last: Vec<usize>,
    counts: Vec<u32>,
}

impl Moves {
    fn from(placement: &Placement) -> Self {
        Self {
            last: placement.preferred.clone(),
            counts: vec![0; placement.preferred.len()],
        }
    }

    fn watch(&mut self, world: &mut World, time: Duration) -> Result<()> {
        let end = world.now() + time;
        while world.now() < end {
            world.pass(millis(50))?;
            for (shard, leader) in leaders(world).into_iter().enumerate() {
                if let Some(leader) = leader.filter(|leader| *leader != self.last[shard]) {
                    tracing::info!(shard, leader, "a leader has moved");
                    self.last[shard] = leader;
                    self.counts[shard] += 1;
                }
            }
        }
        Ok(())
    }
}

fn survey(world: &mut World, at: usize) -> Result<Survey> {
    world.administer(at, async |admin| admin.survey().await)
}

/// Waits as `fanfare cluster status --wait` does, and until all nodes are ready.
fn await_health(world: &mut World) -> Result<()> {
    let problem = world.administer(0, async |admin| {
        let mut problem = None;
        for _ in 0..20 {
            problem = fanfare_cli::first_problem(&admin.survey().await?);
            if problem.is_none() {
                break;
            }
            tokio::time::sleep(secs(1)).await;
        }
        Ok(problem)
    })?;
    ensure!(problem.is_none(), "not healthy: {problem:?}");
    world.until("all nodes to be ready", |world| {
        world.places.iter().all(|place| place.is_ready())
    })
}

/// Waits until the leaders have returned after a repair and the cluster is healthy.
fn await_return(world: &mut World, placement: &Placement, repaired: Duration) -> Result<()> {
    let preferred = &placement.preferred;
    while !are_led_by(world, preferred) {
        ensure!(
            world.now() < repaired + RETURN_TIME,
            "the leaders have not returned from {:?} to {preferred:?}",
            leaders(world)
        );
        world.pass(millis(200))?;
    }
    println!("leaders are back after {:.1?}", world.now() - repaired);
    await_health(world)
}

/// Fails unless all `services` have worked from `limit` after `fault` until now. Prints the worst time.
fn ensure_served(
    world: &World,
    probes: &Probes,
    services: &[Service],
    (fault, limit): (Duration, Duration),
) -> Result<()> {
    let recovery = |service: &Service| (probes.recovery(*service, fault, world.now()), *service);
    let mut times = Vec::from_iter(services.iter().map(recovery));
    if let Some((Some(worst), service)) = times.iter().max() {
        println!("served after {worst:.1?} at worst: {service:?}");
    }
    times.retain(|(time, _)| time.is_none_or(|time| time > limit));
    let ready = Vec::from_iter(world.places.iter().map(|place| place.is_ready()));
    ensure!(
        times.is_empty(),
        "not served within {limit:?}: {times:.1?}; leaders {:?}, ready {ready:?}",
        leaders(world)
    );
    Ok(())
}

/// Returns the services that show a shard to be served through some ready node, or through every one.
fn services(world: &World, shard: usize, through_all: bool) -> Vec<Service> {
    let mut all = vec![Service::SomeNode { shard }];
    for node in 0..world.places.len() {
        all.push(Service::Subscriber { shard, home: node });
        all.extend(through_all.then_some(Service::Node { shard, node }));
    }
    all
}
