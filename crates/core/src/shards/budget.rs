//! Decides how much history a shard may retain, and when acknowledged messages are trimmed for lack
//! of space. [`fair`](crate::fair) decides whose messages those are.
//!
//! # Terms
//!
//! - A node has two *budgets*: `history.disk` for files, and `history.budget` for memory. Durable
//!   history counts against the first, or below feature level 9 against the second.
//! - A shard's *share* is a node's budget divided by the node's number of replicas. The smallest
//!   such value among the shard's nodes applies, because all replicas retain the same messages.
//! - *Dead* bytes are expired, deleted or trimmed, but still in a file. The others are *live*.
//! - *Protected* bytes are live bytes that no trim frees: rows, values, and what `retain_last`
//!   keeps.
//! - The *capacity* is what the files may take: the share, or the protected bytes plus a quarter of
//!   the share if that is more.
//! - To *reclaim* is to rewrite files without their dead bytes. To *trim* is to give up live
//!   messages.
//! - A *count* reads every record of one checkpoint, and ends in a [`disk::Plan`].
//! - A [`round`] reclaims, counts if the files still exceed the share, and trims if the live bytes
//!   exceed the capacity.
//!
//! # Invariants
//!
//! - A trim cannot be undone, so it follows only from a count. Samples only choose files to
//!   rewrite.
//! - Only the leader trims, and only through the log, because file sizes differ between replicas.
//! - A trim frees the excess and some *headroom*: up to an eighth of the capacity that is not
//!   protected. It frees more only if it cannot divide the messages more finely.
//! - A lower budget that would trim messages waits for an operator's confirmation ([`lowering`]).
//!
//! # Example
//!
//! Each node has a `history.disk` of 256 MB and 16 replicas, so a share is 16 MB. A shard's files
//! have grown to 20 MB.
//!
//! - If 5 MB are dead, the files are rewritten, and no message is lost.
//! - If 2 MB are dead and next to nothing is protected, the excess is 2 MB and the headroom is 16 /
//!   8 = 2 MB. The leader trims 4 MB, which leaves 14 MB.
//! - If 1 MB is dead and 14 MB are protected, the capacity is 14 + 16 / 4 = 18 MB. The excess is
//!   1 MB and the headroom is 4 / 8 = 0.5 MB, so the trim leaves 17.5 MB.
//!
//! Two limits refuse publishes instead of trimming: `leader::protected` for the protected bytes,
//! and `leader::overrun` for messages that arrive faster than rounds free space.

use std::collections::BTreeMap;

use crate::id::{NodeId, ShardId};
use crate::level::ON_DISK;
use crate::rule::{BadRule, RuleLayer};
use crate::view::{Node, View};

pub mod disk;
pub mod lowering;
pub mod memory;
pub mod round;

#[cfg(test)]
mod tests;

/// Returns a shard's share of memory: the minimum, over its nodes, of the node's `history.budget`
/// divided by its number of replicas. `default_budget` is assumed for nodes that have not reported a
/// budget.
#[must_use]
pub fn share(view: &View, shard: ShardId, default_budget: u64) -> u64 {
    share_of(view, shard, &replica_counts(view), default_budget)
}

/// Returns the memory that a shard may use while `leader` leads the shard.
///
/// Once durable history is on disk, this share limits only ephemeral messages. Followers store no
/// ephemeral messages, so only the leader's budget counts.
#[must_use]
pub fn led_share(view: &View, shard: ShardId, leader: NodeId, default_budget: u64) -> u64 {
    led_share_of(view, (shard, leader), &replica_counts(view), default_budget)
}

/// Returns the smallest memory share of any shard. A retention rule that can match topics of any shard
/// must fit in this share.
#[must_use]
pub fn smallest_share(view: &View, default_budget: u64) -> u64 {
    let replica_counts = replica_counts(view);
    let shares = view.shards.iter();
    shares
        .map(|row| share_of(view, row.id, &replica_counts, default_budget))
        .min()
        .unwrap_or(default_budget)
}

/// Returns the bytes that a shard's files may take: the minimum, over its nodes, of the node's
/// `history.disk` divided by its number of replicas. The share is `u64::MAX` until one of those
/// nodes has reported its budget.
#[must_use]
pub fn disk_share(view: &View, shard: ShardId) -> u64 {
    disk_share_of(view, shard, &replica_counts(view))
}

/// Returns the [`disk_share`] of every shard, indexed by ID.
#[must_use]
pub fn disk_shares(view: &View) -> Vec<u64> {
    let replica_counts = replica_counts(view);
    let shards = view.shards.iter();
    shards
        .map(|row| disk_share_of(view, row.id, &replica_counts))
        .collect()
}

/// Returns the smallest [`disk_share`] of any shard.
#[must_use]
pub fn smallest_disk_share(view: &View) -> u64 {
    disk_shares(view).into_iter().min().unwrap_or(u64::MAX)
}

/// Like [`disk_shares`], but assumes that every node has the highest replica count of any node. A
/// shard's share may fall to this value if the replicas are placed differently on the same nodes.
pub(crate) fn assured_disk_shares(view: &View) -> Vec<u64> {
    let mut replica_counts = replica_counts(view);
    let most = replica_counts.values().copied().max().unwrap_or(1);
    replica_counts.values_mut().for_each(|count| *count = most);
    let shards = view.shards.iter();
    shards
        .map(|row| disk_share_of(view, row.id, &replica_counts))
        .collect()
}

/// Returns the default for a node's `history.disk`: half of the free space at its first start.
///
/// `recorded` is the node's budget in the view, or 0 if there is none yet. A recorded budget stays,
/// because the free space shrinks as history grows. The result is at least the memory budget or
/// half of the `volume`, whichever is less, so that history which fitted in memory fits on disk.
#[must_use]
pub fn default_disk_budget(recorded: u64, (free, volume): (u64, u64), memory_budget: u64) -> u64 {
    let least = memory_budget.min(volume / 2);
    match recorded {
        0 => least.max(free / 2),
        recorded => least.max(recorded),
    }
}

fn disk_share_of(view: &View, shard: ShardId, replica_counts: &BTreeMap<NodeId, u64>) -> u64 {
    let replicas = view.shard(shard).into_iter().flat_map(|row| &row.replicas);
    let nodes = replicas.filter_map(|replica| view.nodes.get(&replica.node));
    let held = |node: &Node| replica_counts.get(&node.id).copied().unwrap_or(1);
    let reported = nodes.filter(|node| node.history_disk > 0);
    let shares = reported.map(|node| node.history_disk / held(node));
    shares.min().unwrap_or(u64::MAX)
}

/// The bytes that count against a shard's share of memory, and against its share of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    pub shard: ShardId,
    pub memory: u64,
    pub disk: u64,
}

/// Among the shards that `leader` leads, finds the share of memory or disk with the largest fraction in
/// use. Returns the used bytes and the size of that share.
pub fn fullest(
    view: &View,
    leader: NodeId,
    shards: impl Iterator<Item = Usage>,
    default_budget: u64,
) -> Option<(u64, u64)> {
    let replica_counts = replica_counts(view);
    let rows = shards.flat_map(|used| {
        let memory = led_share_of(view, (used.shard, leader), &replica_counts, default_budget);
        let disk = disk_share_of(view, used.shard, &replica_counts);
        let disk = (disk < u64::MAX).then_some((used.disk, disk));
        [(used.memory, memory)].into_iter().chain(disk)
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
#[must_use]
pub fn replica_counts(view: &View) -> BTreeMap<NodeId, u64> {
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
    let shares =
        replicas.map(|replica| share_on(view, replica.node, replica_counts, default_budget));
    shares.min().unwrap_or(default_budget)
}

fn led_share_of(
    view: &View,
    (shard, leader): (ShardId, NodeId),
    replica_counts: &BTreeMap<NodeId, u64>,
    default_budget: u64,
) -> u64 {
    if view.level >= ON_DISK {
        share_on(view, leader, replica_counts, default_budget)
    } else {
        share_of(view, shard, replica_counts, default_budget)
    }
}

/// Returns the memory that a node gives each of its shards.
fn share_on(
    view: &View,
    node: NodeId,
    replica_counts: &BTreeMap<NodeId, u64>,
    default_budget: u64,
) -> u64 {
    let reported = view.nodes.get(&node).map(|node| node.history_budget);
    let held = replica_counts.get(&node).copied().unwrap_or(1);
    reported
        .filter(|bytes| *bytes > 0)
        .unwrap_or(default_budget)
        / held.max(1)
}
