//! Decides which shard leaderships to return to the view's preferred node. The shards of a node that
//! should not lead are spread evenly over the other nodes instead.
//!
//! It picks at most one in each round, and only if the successor has nearly caught up and the cluster is
//! stable. This module does no I/O: it learns the leaders and the outcomes from the nodes' reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fanfare_core::id::{Generation, NodeId, ReplicaId, ShardId, Term};
use fanfare_core::leader::MAX_BEHIND;
use fanfare_core::view::{Node, NodeState, Replica, View};
use fanfare_rpc::members::{HandOver, ReplicaStatus};

/// The state of the cluster in one round.
#[derive(Clone, Copy)]
pub(crate) struct Observation<'a> {
    pub(crate) view: &'a View,
    /// The replica reports of all live nodes, including this one.
    pub(crate) reports: &'a [ReplicaStatus],
    /// The nodes in the view that are not responding.
    pub(crate) silent: &'a BTreeSet<NodeId>,
    /// The nodes that should not lead. They would give leadership away again.
    pub(crate) unfit: &'a BTreeSet<NodeId>,
}

/// The state that must stay unchanged for the cluster to count as stable.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ClusterState {
    terms: BTreeMap<ShardId, Term>,
    replicas: BTreeMap<ShardId, Vec<Replica>>,
    starts: BTreeMap<NodeId, Generation>,
}

/// Tracks how long the cluster has been stable, and chooses leadership transfers.
#[derive(Debug)]
pub(crate) struct Balance {
    stable_period: Duration,
    seen: Option<(ClusterState, Duration)>,
    /// The transfers that were requested recently.
    requested: BTreeMap<ShardId, PendingTransfer>,
}

/// A requested transfer. Between distant nodes it takes several rounds, and the shard may have no
/// leader in some of them.
#[derive(Clone, Copy, Debug)]
struct PendingTransfer {
    /// The leader's term at the time of the request. The change from this term does not count as
    /// instability.
    term: Term,
    /// The shard is not transferred again before this time, which keeps its leadership from
    /// bouncing between nodes.
    until: Duration,
}

impl Balance {
    /// Creates a balancer. `stable_period` is how long the cluster must be stable before a transfer, and
    /// also the minimum interval between transfers of one shard.
    pub(crate) fn new(stable_period: Duration) -> Self {
        Self {
            stable_period,
            seen: None,
            requested: BTreeMap::new(),
        }
    }

    /// Resets the state when this node stops leading the metadata group.
    pub(crate) fn reset(&mut self) {
        *self = Self::new(self.stable_period);
    }

    /// Returns the transfer to request now, if any.
    pub(crate) fn round(&mut self, now: Duration, observed: &Observation<'_>) -> Option<HandOver> {
        self.requested.retain(|_, requested| requested.until > now);
        let leaders = leaders(observed.reports);
        let Some(cluster_state) = cluster_state(observed, &leaders, &self.requested) else {
            self.seen = None;
            return None;
        };
        let since = match self.seen.take() {
            Some((before, since)) if self.is_same(&before, &cluster_state) => since,
            Some(_) | None => now,
        };
        self.seen = Some((cluster_state, since));
        if now.saturating_sub(since) < self.stable_period {
            return None;
        }
        let requested = &self.requested;
        // The counts are wrong while a transfer is under way.
        let is_counted = leaders.len() == observed.view.shards.len();
        let led = match is_counted {
            true => led(observed, &leaders),
            false => BTreeMap::new(),
        };
        let hand_over = leaders
            .values()
            .filter(|leader| !requested.contains_key(&leader.shard))
            .find_map(|leader| hand_over(observed, leader, &led))?;
        let requested = PendingTransfer {
            term: hand_over.term,
            until: now + self.stable_period,
        };
        self.requested.insert(hand_over.shard, requested);
        Some(hand_over)
    }

    /// Returns true if nothing changed between two rounds except the requested transfers.
    fn is_same(&self, before: &ClusterState, now: &ClusterState) -> bool {
        let kept = |(shard, term): (&ShardId, &Term)| {
            let requested = self.requested.get(shard);
            requested.is_some_and(|requested| requested.term == *term)
                || now.terms.get(shard) == Some(term)
        };
        before.terms.iter().all(kept)
            && (&before.replicas, &before.starts) == (&now.replicas, &now.starts)
    }
}

/// Returns the leader with the highest term for each shard.
pub(crate) fn leaders(reports: &[ReplicaStatus]) -> BTreeMap<ShardId, &ReplicaStatus> {
    let mut leaders: BTreeMap<ShardId, &ReplicaStatus> = BTreeMap::new();
    for report in reports.iter().filter(|report| report.leads) {
        let newest = leaders.entry(report.shard).or_insert(report);
        if newest.term < report.term {
            *newest = report;
        }
    }
    leaders
}

/// Returns the cluster's state, or `None` unless it is healthy. Every node must be live and active.
/// Every shard must have a leader and exactly its planned replicas, or be in a requested transfer.
fn cluster_state(
    observed: &Observation<'_>,
    leaders: &BTreeMap<ShardId, &ReplicaStatus>,
    requested: &BTreeMap<ShardId, PendingTransfer>,
) -> Option<ClusterState> {
    let Observation { view, silent, .. } = observed;
    let stays = |node: &Node| node.state == NodeState::Active;
    if !silent.is_empty() || !view.departing.is_empty() || !view.member_nodes().all(stays) {
        return None;
    }
    for row in &view.shards {
        let leader = match leaders.get(&row.id) {
            None if requested.contains_key(&row.id) => continue,
            leader => leader?,
        };
        let planned: BTreeSet<ReplicaId> = row.replicas.iter().map(|r| r.id).collect();
        let others = leader.behind.iter().map(|(id, _)| *id);
        let has: BTreeSet<ReplicaId> = others.chain([leader.replica]).collect();
        if has != planned {
            return None;
        }
    }
    let (rows, nodes) = (view.shards.iter(), view.member_nodes());
    let terms = leaders.iter().map(|(id, leader)| (*id, leader.term));
    Some(ClusterState {
        terms: terms.collect(),
        replicas: rows.map(|row| (row.id, row.replicas.clone())).collect(),
        starts: nodes.map(|node| (node.id, node.generation)).collect(),
    })
}

/// Counts the shards that each node leads.
fn led(
    observed: &Observation<'_>,
    leaders: &BTreeMap<ShardId, &ReplicaStatus>,
) -> BTreeMap<NodeId, usize> {
    let mut led = BTreeMap::new();
    for leader in leaders.values() {
        if let Some(node) = observed.view.node_of(leader.replica) {
            *led.entry(node).or_default() += 1;
        }
    }
    led
}

/// Returns the transfer that moves a shard to its preferred node, if that node can take over
/// immediately.
///
/// If the preferred node should not lead, the shard moves to the node that leads the fewest shards, as
/// long as that evens out the leaderships.
fn hand_over(
    observed: &Observation<'_>,
    leader: &ReplicaStatus,
    led: &BTreeMap<NodeId, usize>,
) -> Option<HandOver> {
    let Observation { view, unfit, .. } = observed;
    let row = view.shard(leader.shard)?;
    let near = |replica: &&Replica| {
        let behind = leader.behind.iter().find(|(id, _)| *id == replica.id);
        behind.is_some_and(|(_, entries)| *entries < MAX_BEHIND)
    };
    let may_lead = |replica: &&Replica| !unfit.contains(&replica.node);
    let others = row.replicas.iter().filter(|r| r.id != leader.replica);
    let mut successors = others.filter(may_lead).filter(near);
    let wanted = row.preferred?;
    let successor = if unfit.contains(&wanted) {
        let count = |node: NodeId| led.get(&node).copied().unwrap_or(0);
        let here = count(view.node_of(leader.replica)?);
        let lighter = successors.filter(|r| count(r.node) + 1 < here);
        lighter.min_by_key(|r| (count(r.node), r.node))?
    } else {
        successors.find(|successor| successor.node == wanted)?
    };
    Some(HandOver {
        shard: leader.shard,
        term: leader.term,
        successor: successor.id,
    })
}

#[cfg(test)]
mod tests;
