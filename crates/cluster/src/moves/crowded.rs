//! Rebuilds missing replicas in other zones if their own zone has no room for them.
//!
//! The last node of a zone should hold every shard. If that made its shares too small, shards would
//! be trimmed or would keep only two replicas, although other nodes have room.

use std::collections::{BTreeMap, BTreeSet};

use fanfare_core::budget::lowering::Budget;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::placement;
use fanfare_core::view::{Placement, View};
use fanfare_rpc::members::ReplicaStatus;

use super::counts;
use crate::balance::leaders;

/// Replaces the rows of `plan` that would rebuild a missing replica on a crowded node, if other
/// nodes can take it. Those replicas move to their zone later, as far as [`super::fitting`] allows.
pub(crate) fn around_crowded_zones(
    view: &View,
    plan: Vec<Placement>,
    reports: &[ReplicaStatus],
    away: &BTreeSet<NodeId>,
    silent: &BTreeSet<NodeId>,
) -> Vec<Placement> {
    let crowded = crowded_nodes(view, &plan, reports, away);
    if crowded.is_empty() {
        return plan;
    }
    let others = placement::plan_around(view, away, &(silent | &crowded));
    let is_up = |node: &NodeId| counts(view, away, *node);
    let instead = |next: &Placement| {
        let row = view.shard(next.shard)?;
        let copies = row.replicas.iter().filter(|r| is_up(&r.node)).count();
        let burdens = |node: &NodeId| crowded.contains(node) && row.replica_on(*node).is_none();
        if copies >= next.nodes.len() || !next.nodes.iter().any(burdens) {
            return None;
        }
        let other = others.iter().find(|other| other.shard == next.shard)?;
        let is_complete = other.nodes.len() == next.nodes.len() && other.nodes.iter().all(is_up);
        is_complete.then(|| other.clone())
    };
    let rows = plan.into_iter();
    rows.map(|next| instead(&next).unwrap_or(next)).collect()
}

/// Returns the nodes in zones that `plan` gives more than an even part of all replicas, and so many
/// that one of their shards would exceed its share.
fn crowded_nodes(
    view: &View,
    plan: &[Placement],
    reports: &[ReplicaStatus],
    away: &BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let mut rows: BTreeMap<ShardId, Vec<NodeId>> = BTreeMap::new();
    for row in &view.shards {
        rows.insert(row.id, row.replicas.iter().map(|r| r.node).collect());
    }
    rows.extend(plan.iter().map(|next| (next.shard, next.nodes.clone())));
    let leaders = leaders(reports);
    let mut sizes: BTreeMap<NodeId, Vec<u64>> = BTreeMap::new();
    for (shard, nodes) in &rows {
        let bytes = leaders.get(shard).map_or(0, |leader| leader.bytes);
        for node in nodes {
            sizes.entry(*node).or_default().push(bytes);
        }
    }
    let hosts = view.nodes.keys().filter(|id| counts(view, away, **id));
    let replicas: usize = rows.values().map(Vec::len).sum();
    let even = replicas.div_ceil(hosts.count().max(1));
    let budget = Budget::durable(view.level);
    let zoned = view.member_nodes().filter(|node| node.zone.is_some());
    // A node reports its budget right after it has joined, and `fitting` waits for that.
    let crowded = zoned.filter(|node| budget.of(node) > 0).filter(|node| {
        let sizes = sizes.get(&node.id).filter(|sizes| sizes.len() > even);
        sizes.is_some_and(|sizes| {
            let share = budget.of(node) / sizes.len() as u64;
            sizes.iter().any(|bytes| *bytes > share)
        })
    });
    crowded.map(|node| node.id).collect()
}
