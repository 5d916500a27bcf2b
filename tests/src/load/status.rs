//! The combined view of all running nodes, and whether the cluster is stable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::time::Instant;

use super::print_progress;
use crate::process::Processes;
use crate::wait;
use crate::wire::grpc::{self, pb};

/// The maximum lag of a replica in a stable shard, in entries: a moment's writes under load.
const MAX_LAG: u64 = 500;
/// Replicas per shard, if there are enough nodes.
const REPLICAS: usize = 3;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A cluster begins to balance its leaders after 30 s without changes, so it is done after this.
const BALANCED_AFTER: Duration = Duration::from_secs(35);

/// A combined view that has, for each shard, the leader of the highest term that any node knows.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    nodes: BTreeMap<u64, pb::Node>,
    pub shards: Vec<pb::Shard>,
}

/// The gRPC endpoints of the nodes that run.
pub fn endpoints(cluster: &Processes) -> Vec<String> {
    cluster.running().map(|one| one.node.grpc.clone()).collect()
}

/// Queries every endpoint. All must report the same version of the view.
pub async fn fetch(endpoints: &[String]) -> Result<ClusterStatus> {
    let mut views = Vec::new();
    for endpoint in endpoints {
        views.push(grpc::view(endpoint).await?);
    }
    ClusterStatus::join(views)
}

/// Waits until `check` succeeds on the combined view of these endpoints, and returns its result.
pub async fn until<T>(
    name: &str,
    limit: Duration,
    endpoints: &[String],
    check: impl Fn(&ClusterStatus) -> Result<T>,
) -> Result<T> {
    let probe = || async { check(&fetch(endpoints).await?) };
    wait::until_every(name, limit, CHECK_INTERVAL, probe).await
}

/// Waits until the running nodes agree that every shard has a leader and all its replicas.
pub async fn until_stable(cluster: &Processes, limit: Duration) -> Result<ClusterStatus> {
    let check = |status: &ClusterStatus| status.ensure_stable().map(|()| status.clone());
    until("a stable cluster", limit, &endpoints(cluster), check).await
}

/// Waits until no shard has changed its leader for [`BALANCED_AFTER`].
pub async fn until_balanced(cluster: &Processes, limit: Duration) -> Result<ClusterStatus> {
    print_progress("waiting for the cluster to balance its leaders");
    let stable = || until_stable(cluster, limit);
    let (mut before, mut since) = (stable().await?, Instant::now());
    let mut tick = tokio::time::interval(Duration::from_secs(1));
    while tick.tick().await < since + BALANCED_AFTER {
        let now = stable().await?;
        let shards = now.reelected_since(&before);
        if !shards.is_empty() {
            print_progress(format!("new leaders in shards {shards:?}"));
            (before, since) = (now, Instant::now());
        }
    }
    Ok(before)
}

impl ClusterStatus {
    fn join(views: Vec<pb::ClusterView>) -> Result<Self> {
        let mut views = views.into_iter();
        let first = views.next().context("no node is running")?;
        let nodes = first.nodes.into_iter().map(|node| (node.id, node));
        let mut nodes: BTreeMap<u64, pb::Node> = nodes.collect();
        let mut shards = first.shards;
        for view in views {
            let (a, b) = (first.version, view.version);
            ensure!(a == b, "views of version {a} and of {b}");
            for (known, other) in shards.iter_mut().zip(view.shards) {
                join_shard(known, other);
            }
            for other in view.nodes {
                if let Some(known) = nodes.get_mut(&other.id) {
                    known.alive &= other.alive;
                }
            }
        }
        Ok(Self { nodes, shards })
    }

    /// Returns the name of a node, or its id if the name is unknown.
    pub fn name(&self, id: u64) -> String {
        let node = self.nodes.get(&id);
        node.map_or_else(|| id.to_string(), |node| node.name.clone())
    }

    /// The state of the node of this name.
    pub fn state(&self, name: &str) -> pb::NodeState {
        let named = self.nodes.values().filter(|node| node.name == name);
        let newest = named.max_by_key(|node| node.id);
        newest.map_or(pb::NodeState::Unspecified, pb::Node::state)
    }

    /// Returns true if every node considers the named node alive.
    pub fn is_alive(&self, name: &str) -> bool {
        let mut named = self.nodes.values().filter(|node| node.name == name);
        named.any(|node| node.alive)
    }

    /// Returns true if a node reports that its disk is full.
    pub fn is_full(&self, name: &str) -> bool {
        self.nodes
            .values()
            .any(|node| node.name == name && node.full)
    }

    /// Fails unless every node that was not removed is considered alive by all others.
    pub fn ensure_alive(&self) -> Result<()> {
        let mut here = self.nodes.values();
        let silent = here.find(|node| node.state() != pb::NodeState::Gone && !node.alive);
        ensure!(silent.is_none(), "unreachable: {silent:?}");
        Ok(())
    }

    /// The shards that a node leads.
    pub fn led_by(&self, name: &str) -> BTreeSet<u32> {
        let led = (0_u32..).zip(&self.shards);
        let led = led.filter(|(_, shard)| shard.leader.is_some_and(|id| self.name(id) == name));
        led.map(|(id, _)| id).collect()
    }

    /// The shards that are led in a later term than they were.
    pub fn reelected_since(&self, before: &Self) -> BTreeSet<u32> {
        let pairs = (0_u32..).zip(self.shards.iter().zip(&before.shards));
        let reelected = pairs.filter(|(_, (now, then))| now.term > then.term);
        reelected.map(|(id, _)| id).collect()
    }

    /// The shards with a replica on a node.
    pub fn held_by(&self, name: &str) -> BTreeSet<u32> {
        let on = |shard: &pb::Shard| shard.replicas.iter().any(|r| self.name(r.node) == name);
        let held = (0_u32..).zip(&self.shards).filter(|(_, shard)| on(shard));
        held.map(|(id, _)| id).collect()
    }

    /// Returns the minimum number of replicas per node once they are spread evenly.
    pub fn share(&self) -> usize {
        let replicas: usize = self.shards.iter().map(|shard| shard.replicas.len()).sum();
        let active = self.nodes.values();
        let active = active.filter(|node| node.state() == pb::NodeState::Active);
        replicas / active.count().max(1)
    }

    /// Fails with the first reason why the cluster is not stable: a shard without a leader, with
    /// missing replicas, or with a replica that lags or has no node.
    pub fn ensure_stable(&self) -> Result<()> {
        let is = |id: u64, states: &[pb::NodeState]| {
            let node = self.nodes.get(&id);
            node.is_some_and(|node| states.contains(&node.state()))
        };
        let active = [pb::NodeState::Active];
        let here = [pb::NodeState::Active, pb::NodeState::Draining];
        let nodes = self.nodes.keys().filter(|id| is(**id, &here)).count();
        for (id, shard) in self.shards.iter().enumerate() {
            let leader = shard.leader;
            let leader = leader.with_context(|| format!("shard {id} has no leader"))?;
            let name = self.name(leader);
            ensure!(is(leader, &active), "shard {id} is still led by {name}");
            let (has, wants) = (shard.replicas.len(), REPLICAS.min(nodes));
            ensure!(has == wants, "shard {id} has {has} of {wants} replicas");
            let leaving = shard.leaving.first().map(|replica| self.name(replica.node));
            ensure!(leaving.is_none(), "shard {id} is leaving {leaving:?}");
            for replica in &shard.replicas {
                let name = self.name(replica.node);
                ensure!(
                    is(replica.node, &here),
                    "shard {id} has a replica on {name}"
                );
                let behind = replica.behind.or((replica.node == leader).then_some(0));
                let behind =
                    behind.with_context(|| format!("shard {id} has not started on {name}"))?;
                ensure!(behind <= MAX_LAG, "shard {id} on {name} is {behind} behind");
            }
        }
        Ok(())
    }

    /// The shards that look different afterwards: another leader, or another replica.
    pub fn changed(&self, after: &Self) -> BTreeSet<u32> {
        let both = (0_u32..).zip(self.shards.iter().zip(&after.shards));
        let ids = |shard: &pb::Shard| shard.replicas.iter().map(|r| r.id).collect::<BTreeSet<_>>();
        let differs = |a: &pb::Shard, b: &pb::Shard| {
            a.leader != b.leader || a.term != b.term || ids(a) != ids(b)
        };
        let changed = both.filter(|(_, (before, after))| differs(before, after));
        changed.map(|(id, _)| id).collect()
    }
}

fn join_shard(known: &mut pb::Shard, other: pb::Shard) {
    let newer = other.leader.is_some() && (known.leader.is_none() || other.term > known.term);
    let knows_lag = other.term == known.term && other.replicas.iter().any(|r| r.behind.is_some());
    if newer || (knows_lag && known.replicas.iter().all(|r| r.behind.is_none())) {
        *known = other;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(leader: Option<u64>, term: u64, behind: [Option<u64>; 3]) -> pb::ClusterView {
        let node = |id: u64| pb::Node {
            id,
            name: format!("n{id}"),
            state: pb::NodeState::Active.into(),
            ..pb::Node::default()
        };
        let replica = |(node, behind)| pb::Replica {
            id: node * 10,
            node,
            behind,
            votes: None,
        };
        pb::ClusterView {
            version: 4,
            nodes: (1..=3).map(node).collect(),
            shards: vec![pb::Shard {
                leader,
                term,
                replicas: (1..=3).zip(behind).map(replica).collect(),
                leaving: Vec::new(),
            }],
            ..pb::ClusterView::default()
        }
    }

    #[test]
    fn the_leader_alone_knows_lag_and_the_highest_term_wins() {
        let (far, near) = ([None; 3], [None, Some(2), Some(0)]);
        let views = vec![
            view(Some(2), 3, far),
            view(Some(1), 4, near),
            view(Some(1), 4, far),
        ];
        let status = ClusterStatus::join(views).unwrap();
        assert_eq!(status.led_by("n1"), [0].into());
        status.ensure_stable().unwrap();
    }

    #[test]
    fn an_unstable_cluster_names_what_is_missing() {
        let why = |view| {
            ClusterStatus::join(vec![view])
                .unwrap()
                .ensure_stable()
                .unwrap_err()
                .to_string()
        };
        assert_eq!(why(view(None, 4, [None; 3])), "shard 0 has no leader");
        let view_behind = view(Some(1), 4, [Some(0), Some(9_000), Some(0)]);
        assert_eq!(why(view_behind), "shard 0 on n2 is 9000 behind");
        let silent = view(Some(1), 4, [Some(0), None, Some(0)]);
        assert_eq!(why(silent), "shard 0 has not started on n2");
        let mut leaving = view(Some(1), 4, [Some(0); 3]);
        leaving.nodes[0].state = pb::NodeState::Draining.into();
        assert_eq!(why(leaving), "shard 0 is still led by n1");
    }
}
