//! Failure scenarios for a cluster. Each injects one kind of
//! fault into a healthy cluster under light load, and the checker verifies what the clients
//! observed.

mod actions;
mod busy;
mod delays;
mod disks;
mod history;
mod leaders;
mod losses;
mod members;
mod outbound;
mod overload;
mod partial;
mod presence;
mod recovery;
mod speed;
mod tenants;
mod workers;

use std::time::Duration;

use anyhow::Result;
use fanfare_sim::pb;
use fanfare_sim::plan::Plan;
use fanfare_sim::world::World;
use rand::RngExt as _;
use rand::rngs::StdRng;

pub(crate) const fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

pub(crate) const fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// Returns one of `choices`.
pub(crate) fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

/// Returns a plan for three nodes with topics of both classes.
pub(crate) fn three(seed: u64) -> Plan {
    Plan {
        topics: 5,
        ephemeral: 2,
        settle: secs(20),
        ..Plan::healthy(seed, 3)
    }
}

/// Returns the leader of shard 0, and the two other nodes.
pub(crate) fn leader(world: &mut World) -> Result<(usize, [usize; 2])> {
    let by = (0..3).find(|at| world.places[*at].is_on()).unwrap_or(0);
    let leader = world.leader(0, by)?;
    Ok((leader, [(leader + 1) % 3, (leader + 2) % 3]))
}

/// Returns whether a node with this name has replicas.
pub(crate) fn holds(view: &pb::ClusterView, name: &str) -> bool {
    let named = view.nodes.iter().filter(|node| node.name == name);
    let ids: Vec<u64> = named.map(|node| node.id).collect();
    let mut replicas = view.shards.iter().flat_map(|shard| &shard.replicas);
    replicas.any(|replica| ids.contains(&replica.node))
}

/// Returns the replica IDs of all shards.
pub(crate) fn replicas(view: &pb::ClusterView) -> Vec<u64> {
    let all = view.shards.iter().flat_map(|shard| &shard.replicas);
    all.map(|replica| replica.id).collect()
}

/// Returns the term of each shard.
pub(crate) fn terms(world: &mut World) -> Result<Vec<u64>> {
    let by = (0..3).find(|at| world.places[*at].is_on()).unwrap_or(0);
    let view = world.view(by)?;
    Ok(view.shards.iter().map(|shard| shard.term).collect())
}
