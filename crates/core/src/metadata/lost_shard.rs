//! Decides which shards have no copy left, and where a running cluster recreates them (R5).
//!
//! # Terms
//!
//! - A node is *given up* once an operator has declared it lost or has removed it.
//! - A shard is *lost* if no node has a copy of it, and no node can return with one. A shard with a
//!   copy is repaired instead (`repair`).
//! - *Recreating* a lost shard gives it one new replica, which is *unloaded* until it has the files of
//!   a snapshot or an empty state. An unloaded replica does not run, so its shard is still lost, and
//!   the operator can still choose another snapshot.
//!
//! # Invariants
//!
//! - Silence never makes a shard lost. Each node that may have a copy has responded or is given up.
//! - The terms and epochs of the new group exceed those of the lost one. Nobody knows how far the lost
//!   group had come, so both follow from the time.
//! - No other shard changes, and the cluster is not held.
//!
//! # Example
//!
//! Five nodes lose the disks of n1, n2 and n3. A shard on n1, n4 and n5 keeps its majority, and one on
//! n1, n2 and n4 is repaired from n4. A shard on n1, n2 and n3 is lost once all three are given up. If
//! n4 has 5 replicas and n5 has 7, and both have a budget of 60 GiB, then the shard is recreated on n4,
//! where its share is 10 GiB instead of 7.5.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::budget::replica_counts;
use crate::id::{ClusterId, NodeId, ShardId};
use crate::repair::Copies;
use crate::shard::repair_seconds;
use crate::view::{Command, Node, NodeState, Replica, ShardRow, StoreState, View};

/// Why lost shards are not recreated. Nothing has changed then.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "shard {shard} is not lost: a node has a copy, or may return with one. `fanfare cluster repair \
         {shard}` shows which"
    )]
    NotLost { shard: ShardId },
    #[error("every node that responds is draining or leaving: restart one of them, or add a node")]
    NoNode,
    #[error(
        "shard {shard} would exceed its share of `history.disk` on every node, so its messages would be \
         trimmed. Add a node first, or restart {node} with a `history.disk` of at least {} MiB",
        .needed.div_ceil(1 << 20)
    )]
    ShareExceeded {
        shard: ShardId,
        node: String,
        needed: u64,
    },
    #[error(
        "the snapshot was taken by cluster {cluster}, and is not from this cluster's past. `fanfare \
         snapshot list` shows whose each snapshot is"
    )]
    OtherCluster { cluster: ClusterId },
    #[error("the snapshot has feature level {level}: run `fanfare cluster upgrade` first")]
    NewerLevel { level: u32 },
    #[error(
        "the snapshot is dated {seconds} s after the time of this node, and new epochs follow from the \
         time. Correct this clock if it is wrong, or else choose another snapshot"
    )]
    ClockBehind { seconds: u64 },
}

/// Returns true if the shard is lost. `responses` has the copies of each node that has responded.
pub fn is_lost(view: &View, row: &ShardRow, responses: &BTreeMap<NodeId, Copies>) -> bool {
    let mut copies = responses.values().flat_map(|response| &response.copies);
    let has_copy = copies.any(|copy| {
        copy.shard == Some(row.id) && copy.last.is_some() && !row.predates_repair(copy.replica)
    });
    // The first replica of a new group has no log until it runs, although it has all the data.
    let is_starting = !row.begun || (row.replicas.len() == 1 && !view.is_unloaded(row.id));
    let has_nothing = |replica: &Replica| {
        let confirms = |response: &Copies| !is_starting || response.damaged.contains(&replica.id);
        !view.may_have_data(replica.node) || responses.get(&replica.node).is_some_and(confirms)
    };
    let replaced = view.given_up.get(&row.id).into_iter().flatten();
    !has_copy && row.present().chain(replaced).all(has_nothing)
}

/// Returns a warning about the shards that the view alone shows to be lost, if there are any.
pub fn warning(view: &View) -> Option<String> {
    let lacks_data = |row: &&ShardRow| row.awaits_load() || is_lost(view, row, &BTreeMap::new());
    let lost = view.shards.iter().filter(lacks_data);
    let lost: Vec<String> = lost.map(|row| row.id.to_string()).collect();
    (!lost.is_empty()).then(|| {
        format!(
            "no copy is left of these shards: {}. `fanfare snapshot restore REPOSITORY` loads them, and \
             `fanfare cluster repair all --empty --accept-data-loss` starts them without their data",
            lost.join(", ")
        )
    })
}

/// Checks that lost shards may be loaded from a snapshot, which has the view `taken`.
///
/// The snapshot must be this cluster's own, or a relative's no later than the restored one. A
/// later snapshot of the old cluster or of a staging copy has messages that this cluster never had.
pub fn check_snapshot(
    view: &View,
    taken: &View,
    snapshot_ms: u64,
    wall_ms: u64,
) -> Result<(), Refusal> {
    // An adopted copy keeps the cluster's ID, so the time of the hold is part of the identity.
    let is_own = taken.cluster == view.cluster && taken.held_at == view.held_at;
    let is_ancestor = taken.lineage() == view.lineage()
        && repair_seconds(snapshot_ms) < view.held_at
        && snapshot_ms <= view.last_snapshot_ms;
    if !is_own && !is_ancestor {
        let cluster = taken.cluster;
        return Err(Refusal::OtherCluster { cluster });
    }
    if taken.level > view.level {
        return Err(Refusal::NewerLevel { level: taken.level });
    }
    if wall_ms < snapshot_ms {
        let seconds = (snapshot_ms - wall_ms).div_ceil(1_000);
        return Err(Refusal::ClockBehind { seconds });
    }
    Ok(())
}

/// Returns the command that recreates some lost shards. `wanted` has the share that each one needs,
/// and `responsive` the nodes that can take them.
pub fn plan(
    view: &View,
    wanted: &BTreeMap<ShardId, u64>,
    responsive: &BTreeSet<NodeId>,
    wall_ms: u64,
) -> Result<Command, Refusal> {
    let can_take = |node: &&Node| {
        responsive.contains(&node.id)
            && node.state == NodeState::Active
            && node.store == StoreState::ReadWrite
            && !view.departing.contains_key(&node.id)
    };
    let mut counts = replica_counts(view);
    let rows = wanted.keys().filter_map(|shard| view.shard(*shard));
    for replica in rows.flat_map(|row| &row.replicas) {
        counts.entry(replica.node).and_modify(|count| *count -= 1);
    }
    let mut homes = BTreeMap::new();
    for &shard in wanted.keys() {
        let rank = |node: &&Node| {
            let count = counts.get(&node.id).copied().unwrap_or(0) + 1;
            (node.history_disk / count, Reverse(count), Reverse(node.id))
        };
        let node = view.member_nodes().filter(can_take).max_by_key(rank);
        let node = node.ok_or(Refusal::NoNode)?;
        *counts.entry(node.id).or_default() += 1;
        homes.insert(shard, node);
    }
    // Each shard lowers the shares of those before it, so the check follows the whole placement.
    for (&shard, node) in homes.iter().filter(|(_, node)| node.history_disk > 0) {
        let needed = wanted[&shard].saturating_mul(counts[&node.id]);
        if needed > node.history_disk {
            let node = node.name.clone();
            return Err(Refusal::ShareExceeded {
                shard,
                node,
                needed,
            });
        }
    }
    let homes = homes.into_iter().map(|(shard, node)| (shard, node.id));
    Ok(Command::RecreateShards {
        base: view.version,
        // The lost group may have begun its last epochs in this very second.
        seconds: repair_seconds(wall_ms) + 1,
        homes: homes.collect(),
    })
}

#[cfg(test)]
mod tests;
