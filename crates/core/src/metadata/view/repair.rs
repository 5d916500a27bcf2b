//! Repairs the view after an operator has accepted the loss of a majority. A shard restarts with
//! one new replica, and the metadata with a new group.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::id::{NodeId, ReplicaId, ShardId};
use crate::level::OUTBOUND;
use crate::view::{Refusal, Replica, StoreState, View};

/// How much IDs are raised when the end of the metadata log is lost. It exceeds what the lost
/// copies can have assigned, so no ID is assigned twice.
const REPLICA_STEP: u64 = 1 << 32;
const NODE_STEP: u64 = 1 << 16;

/// Where a shard's group was re-bootstrapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Repaired {
    /// The replica, on the same node, whose copy was used. It is 0 if the shard was recreated.
    pub from: ReplicaId,
    /// The first replica of the new group. Lower IDs belong to the previous group.
    pub to: ReplicaId,
    /// Set if no copy was left. It requires feature level 12.
    pub recreated: Option<Recreated>,
}

/// The start of a group that continues a lost shard, from a snapshot or empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Recreated {
    /// The time since 2026, from which the group's first term and its epochs follow.
    pub seconds: u64,
    /// False until the first replica has its state, and so may start.
    pub is_loaded: bool,
}

impl View {
    /// How much the version is raised when the metadata is re-bootstrapped. It exceeds what the
    /// lost copies can have reached.
    pub const REPAIR_STEP: u64 = 1 << 20;

    /// Returns how often the metadata has been re-bootstrapped.
    pub fn metadata_repairs(&self) -> u64 {
        self.next_replica / REPLICA_STEP
    }

    pub(super) fn repair_shard(
        &mut self,
        base: u64,
        shard: ShardId,
        node: NodeId,
        from: ReplicaId,
    ) -> Result<u64, Refusal> {
        if base != self.version {
            return Err(Refusal::StalePlan {
                version: self.version,
            });
        }
        let row = self.shard(shard).ok_or(Refusal::UnknownShard { shard })?;
        if !row.begun {
            return Err(Refusal::NotBegun { shard });
        }
        if row.repaired.is_some_and(|repaired| from < repaired.to) {
            return Err(Refusal::BadPlacement { shard });
        }
        if self.present(node)?.store != StoreState::ReadWrite {
            return Err(Refusal::DataLoss { node });
        }
        let fresh = self.new_replica(node);
        self.given_up.remove(&shard);
        if let Some(row) = self.row_mut(shard) {
            row.replicas = vec![fresh];
            row.leaving.clear();
            row.preferred = Some(node);
            row.repaired = Some(Repaired {
                from,
                to: fresh.id,
                recreated: None,
            });
        }
        Ok(self.changed())
    }

    /// Re-bootstraps the metadata on `node`, and returns that node's new replica.
    ///
    /// The `lost` nodes are marked as having lost their data, and every other node gets a new
    /// replica. This is not a command, because the group that would commit it is lost.
    pub fn repair_meta(
        &mut self,
        node: NodeId,
        lost: &BTreeSet<NodeId>,
    ) -> Result<ReplicaId, Refusal> {
        if !self.is_bootstrapped() {
            return Err(Refusal::NotBootstrapped);
        }
        if lost.contains(&node) || self.present(node)?.store != StoreState::ReadWrite {
            return Err(Refusal::DataLoss { node });
        }
        for id in lost {
            if let Ok(row) = self.present(*id) {
                row.store = StoreState::DataLoss;
            }
            self.missed.remove(id);
        }
        self.next_replica = self.next_replica.saturating_add(REPLICA_STEP);
        self.next_node = self.next_node.saturating_add(NODE_STEP);
        self.version = self.version.saturating_add(Self::REPAIR_STEP);
        self.renew_rules_and_hooks();
        let others = self.member_nodes().filter(|row| row.id != node);
        let others = others.filter(|row| row.store == StoreState::ReadWrite);
        let nodes: Vec<NodeId> = others.map(|row| row.id).collect();
        let first = self.new_replica(node);
        let mut meta: Vec<Replica> = vec![first];
        meta.extend(nodes.into_iter().map(|id| self.new_replica(id)));
        self.meta = meta;
        Ok(first.id)
    }

    /// Makes every shard take the current rules and hooks. A shard ignores older versions than its
    /// own, and its own may be from changes that the metadata has lost.
    pub(super) fn renew_rules_and_hooks(&mut self) {
        self.rules.version = self.version;
        if self.level >= OUTBOUND {
            Arc::make_mut(&mut self.hooks).version = self.version;
        }
    }
}

#[cfg(test)]
mod tests;
