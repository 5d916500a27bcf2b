//! How much history a shard may retain.
//!
//! Each shard gets a share of the history budgets of the nodes that hold it in the target
//! placement. Its leader trims what exceeds the share, and no rule may grant a topic more than the
//! share.

use std::collections::BTreeMap;

use crate::id::{NodeId, ShardId};
use crate::rule::{BadRule, RuleLayer};
use crate::view::View;

mod order;

#[cfg(test)]
mod tests;

pub use order::{Order, Rank, stage};

/// Returns the bytes that a shard may retain: the minimum, over its nodes, of the node's budget
/// divided by its number of replicas. `default_budget` is assumed for nodes that have not reported
/// a budget.
#[must_use]
pub fn share(view: &View, shard: ShardId, default_budget: u64) -> u64 {
    share_of(view, shard, &replica_counts(view), default_budget)
}

/// Returns the smallest share of any shard. A rule that can match topics of any shard must fit it.
#[must_use]
pub fn smallest_share(view: &View, default_budget: u64) -> u64 {
    let replica_counts = replica_counts(view);
    let shares = view.shards.iter();
    shares
        .map(|row| share_of(view, row.id, &replica_counts, default_budget))
        .min()
        .unwrap_or(default_budget)
}

/// Given the bytes that each shard retains, returns the bytes and the share of the shard that uses
/// the largest fraction of its share.
pub fn fullest(
    view: &View,
    shards: impl Iterator<Item = (ShardId, u64)>,
    default_budget: u64,
) -> Option<(u64, u64)> {
    let replica_counts = replica_counts(view);
    let rows = shards.map(|(shard, bytes)| {
        (
            bytes,
            share_of(view, shard, &replica_counts, default_budget),
        )
    });
    rows.max_by(|(a, of_a), (b, of_b)| {
        let parts = |bytes: u64, share: u64| u128::from(bytes) * u128::from(share);
        parts(*a, *of_b).cmp(&parts(*b, *of_a))
    })
}

/// Rejects rules that allow one topic more bytes than `share`, the share of its whole shard.
pub fn fits(rules: &RuleLayer, share: u64) -> Result<(), BadRule> {
    match rules.retain_bytes {
        Some(bytes) if bytes > share => Err(BadRule {
            rule: "retain_bytes",
            low: 0,
            high: share,
        }),
        Some(_) | None => Ok(()),
    }
}

/// Returns the number of replicas that each node holds in the target placement.
fn replica_counts(view: &View) -> BTreeMap<NodeId, u64> {
    let mut replica_counts = BTreeMap::new();
    for replica in view.shards.iter().flat_map(|row| &row.replicas) {
        *replica_counts.entry(replica.node).or_default() += 1;
    }
    replica_counts
}

fn share_of(
    view: &View,
    shard: ShardId,
    replica_counts: &BTreeMap<NodeId, u64>,
    default_budget: u64,
) -> u64 {
    let replicas = view.shard(shard).into_iter().flat_map(|row| &row.replicas);
    let shares = replicas.map(|replica| {
        let node = view.nodes.get(&replica.node);
        let reported = node
            .map(|node| node.history_budget)
            .filter(|reported| *reported > 0);
        let held = replica_counts.get(&replica.node).copied().unwrap_or(1);
        reported.unwrap_or(default_budget) / held.max(1)
    });
    shares.min().unwrap_or(default_budget)
}
