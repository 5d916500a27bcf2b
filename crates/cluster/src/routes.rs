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
mod tests {
    use std::collections::BTreeSet;

    use fanfare_core::testing::{CLUSTER, cluster, done, node, started_with};

    use super::*;

    fn record_start(view: &mut View, generation: u64, peer: &str) {
        let mut node = node(2);
        node.addresses.peer = peer.to_owned();
        done(view, &started_with(generation, node));
    }

    fn replica_2_address(routes: &Routes) -> String {
        routes.replica(ReplicaId(2)).unwrap().address
    }

    #[test]
    fn replicas_of_all_groups_are_found_on_their_nodes() {
        let routes = Routes::default();
        assert_eq!(routes.replica(ReplicaId(2)), None);
        routes.update(&cluster(2, 1));
        assert_eq!(replica_2_address(&routes), "n2:7070");
        let shards: BTreeSet<NodeId> = [3, 4]
            .map(|id| routes.replica(ReplicaId(id)).unwrap().node)
            .into();
        assert_eq!(shards, BTreeSet::from([NodeId(1), NodeId(2)]));
        assert_eq!(routes.replica(ReplicaId(5)), None);
    }

    #[test]
    fn old_views_from_a_replayed_log_do_not_revert_routes() {
        let routes = Routes::default();
        let old = cluster(2, 1);
        let mut new = old.clone();
        record_start(&mut new, 1, "moved:1");
        routes.update(&new);
        routes.update(&old);
        routes.update(&View::empty());
        assert_eq!(replica_2_address(&routes), "moved:1");
    }

    #[test]
    fn a_newer_generation_overrides_the_address_until_the_view_catches_up() {
        let routes = Routes::default();
        let mut view = cluster(2, 1);
        record_start(&mut view, 1, "n2:1");
        routes.update(&view);
        let seed_target = |node: u64, generation, peer: &str| Target {
            cluster: CLUSTER,
            node: NodeId(node),
            generation: Generation(generation),
            address: peer.to_owned(),
        };
        routes.record_seed_address(seed_target(2, 1, "same:1"));
        assert_eq!(replica_2_address(&routes), "n2:1", "not later");
        routes.record_seed_address(Target {
            cluster: ClusterId(8),
            ..seed_target(2, 9, "other:1")
        });
        assert_eq!(replica_2_address(&routes), "n2:1", "another cluster's");
        routes.record_seed_address(seed_target(2, 2, "moved:1"));
        assert_eq!(replica_2_address(&routes), "moved:1");
        routes.record_seed_address(seed_target(9, 2, "stranger:1"));
        assert_eq!(routes.node(NodeId(9)), None, "not of this cluster");
        record_start(&mut view, 2, "again:1");
        routes.update(&view);
        assert_eq!(replica_2_address(&routes), "again:1");
    }
}
