//! Maps replicas and nodes to addresses.
//!
//! The addresses come from the view or, before there is one, from the copy of the view on disk (the
//! hint) and from the seed nodes. A stale address is harmless, because a node rejects requests
//! meant for another.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::id::{ClusterId, Generation, NodeId, ReplicaId};
use fanfare_core::view::{Node, ShardRow, View};
use parking_lot::RwLock;

/// The identity and address of a node to call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The last generation known here. A newer one may respond.
    pub generation: Generation,
    /// The `HOST:PORT` of its peer listener.
    pub address: String,
}

impl Target {
    /// Creates the target for a node in `view`.
    pub(crate) fn of(view: &View, node: &Node) -> Self {
        Self {
            cluster: view.cluster,
            node: node.id,
            generation: node.generation,
            address: node.addresses.peer.clone(),
        }
    }
}

/// A node's address book. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct Routes {
    table: Arc<RwLock<RouteTable>>,
}

#[derive(Debug, Default)]
struct RouteTable {
    version: u64,
    targets: BTreeMap<NodeId, Target>,
    /// The addresses that seeds reported. One overrides the view's if its generation is later.
    from_seeds: BTreeMap<NodeId, Target>,
    replicas: BTreeMap<ReplicaId, NodeId>,
}

impl Routes {
    /// Returns the node that hosts a replica of any group, or `None` if it is unknown or removed.
    #[must_use]
    pub fn replica(&self, replica: ReplicaId) -> Option<Target> {
        let table = self.table.read();
        table.target(*table.replicas.get(&replica)?)
    }

    /// Returns a node's target, or `None` if it is unknown or removed.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<Target> {
        self.table.read().target(node)
    }

    /// Returns all known nodes, ordered by id.
    pub(crate) fn nodes(&self) -> Vec<Target> {
        let table = self.table.read();
        let nodes = table.targets.keys();
        nodes.filter_map(|node| table.target(*node)).collect()
    }

    /// Updates the addresses from `view`, unless a newer view was already seen. A node passes
    /// through old views while it replays its log.
    pub(crate) fn update(&self, view: &View) {
        let mut table = self.table.write();
        if view.version < table.version || !view.is_bootstrapped() {
            return;
        }
        table.version = view.version;
        let targets = view
            .member_nodes()
            .map(|node| (node.id, Target::of(view, node)));
        table.targets = targets.collect();
        let shards = view.shards.iter().flat_map(ShardRow::present);
        let replicas = view.meta.iter().chain(shards);
        table.replicas = replicas.map(|r| (r.id, r.node)).collect();
        let RouteTable {
            from_seeds,
            targets,
            ..
        } = &mut *table;
        from_seeds.retain(|node, _| targets.contains_key(node));
    }

    /// Records the address of a known node, if it is from a later generation.
    pub(crate) fn record_seed_address(&self, target: Target) {
        let mut table = self.table.write();
        let known = table.target(target.node);
        if known.is_some_and(|known| {
            known.cluster == target.cluster && known.generation < target.generation
        }) {
            table.from_seeds.insert(target.node, target);
        }
    }
}

impl RouteTable {
    fn target(&self, node: NodeId) -> Option<Target> {
        let from_view = self.targets.get(&node)?;
        let from_seeds = self.from_seeds.get(&node);
        let later = from_seeds.filter(|from_seeds| from_seeds.generation > from_view.generation);
        Some(later.unwrap_or(from_view).clone())
    }
}

#[cfg(test)]
mod tests;
