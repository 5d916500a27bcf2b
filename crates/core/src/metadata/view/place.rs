//! Applies a plan that moves replicas, and keeps the replaced ones as leaving.

use std::collections::BTreeSet;

use crate::id::NodeId;
use crate::level;
use crate::view::{NodeState, Placement, Refusal, Replica, View};

impl View {
    pub(super) fn place(&mut self, base: u64, rows: &[Placement]) -> Result<u64, Refusal> {
        if base != self.version {
            return Err(Refusal::StalePlan {
                version: self.version,
            });
        }
        let mut seen = BTreeSet::new();
        for row in rows {
            let shard = row.shard;
            let Some(old) = self.shard(shard) else {
                return Err(Refusal::UnknownShard { shard });
            };
            let known = |id: &NodeId| {
                let node = self.nodes.get(id);
                node.is_some_and(|node| node.state != NodeState::Gone)
            };
            let leaves = |id: &NodeId| old.leaving.iter().any(|r| r.node == *id);
            let nodes = &row.nodes;
            if !seen.insert(shard)
                || !row.is_valid()
                || !nodes.iter().all(known)
                || (!self.allows_readding_leaving_replicas() && nodes.iter().any(leaves))
            {
                return Err(Refusal::BadPlacement { shard });
            }
            // A shard that has not begun may be initializing its group with the current row's
            // replicas.
            let moves = !row
                .nodes
                .iter()
                .copied()
                .eq(old.replicas.iter().map(|r| r.node));
            if moves && !old.begun {
                return Err(Refusal::NotBegun { shard });
            }
        }
        for row in rows {
            let (old, leaving) = self
                .shard(row.shard)
                .map(|old| (old.replicas.clone(), old.leaving.clone()))
                .unwrap_or_default();
            // A node has at most one replica of a shard, so a leaving one, which may still vote, is
            // taken back.
            let present = || old.iter().chain(&leaving);
            let kept = |node: &NodeId| present().find(|r| r.node == *node).copied();
            let replicas: Vec<Replica> = row
                .nodes
                .iter()
                .map(|node| kept(node).unwrap_or_else(|| self.new_replica(*node)))
                .collect();
            let keeps = self.level >= level::LEAVING;
            if let Some(at) = self.row_mut(row.shard) {
                at.leaving.retain(|r| !replicas.contains(r));
                at.leaving
                    .extend(old.iter().filter(|r| keeps && !replicas.contains(r)));
                at.replicas = replicas;
                at.preferred = row.preferred;
            }
        }
        Ok(self.changed())
    }
}

impl Placement {
    /// Returns true if the nodes are distinct, are not empty, and include the preferred one.
    pub(super) fn is_valid(&self) -> bool {
        let distinct: BTreeSet<&NodeId> = self.nodes.iter().collect();
        !self.nodes.is_empty()
            && distinct.len() == self.nodes.len()
            && self
                .preferred
                .is_none_or(|leader| distinct.contains(&leader))
    }
}
