//! Parts of a cluster overview, for tests.

use fanfare_client::{NodeOverview, ReplicaOverview, ShardOverview};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::view::{NodeState, StoreState};

/// Returns a healthy node whose name is `n` and its ID.
pub fn node(id: u64) -> NodeOverview {
    NodeOverview {
        id: NodeId(id),
        name: format!("n{id}"),
        state: Some(NodeState::Active),
        store: Some(StoreState::ReadWrite),
        alive: true,
        meta_voter: true,
        ..NodeOverview::default()
    }
}

/// Returns a shard with the nodes of its replicas, and of those that are leaving.
pub fn shard(leader: Option<u64>, on: &[u64], leaving: &[u64]) -> ShardOverview {
    let replica = |node: &u64| ReplicaOverview {
        id: ReplicaId(*node),
        node: NodeId(*node),
        ..ReplicaOverview::default()
    };
    ShardOverview {
        leader: leader.map(NodeId),
        replicas: on.iter().map(replica).collect(),
        leaving: leaving.iter().map(replica).collect(),
        ..ShardOverview::default()
    }
}
