//! Command lines, messages and parts of a cluster overview, for tests.

use fanfare_client::{
    NodeOverview, Overview, Received, ReceivedMessage, ReplicaOverview, ShardOverview,
};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::view::{NodeState, StoreState};

/// Parses the arguments of one command.
pub fn args<T: clap::Args>(line: &[&str]) -> T {
    let command = T::augment_args(clap::Command::new("fanfare").no_binary_name(true));
    T::from_arg_matches(&command.try_get_matches_from(line).unwrap()).unwrap()
}

/// Returns a text message of the topic `board`. `action` is empty, or a text such as `set a`.
pub fn message_with(epoch: u64, offset: u64, text: &str, action: &str) -> ReceivedMessage {
    let mut line = serde_json::json!({
        "type": "message", "topic": "board", "position": format!("{epoch}-{offset}"),
        "time": "2026-01-01T00:00:00.000Z", "content_type": "text/plain", "data": text,
    });
    if let Some((member, value)) = action.split_once(' ') {
        line[member] = value.into();
    }
    let Ok(Received::Message(message)) = Received::read(&line.to_string()) else {
        panic!("not a message: {line}");
    };
    message
}

/// Returns an overview of the healthy nodes with these IDs, and of these shards.
pub fn overview(nodes: &[u64], shards: &[ShardOverview]) -> Overview {
    Overview {
        version: 7,
        nodes: nodes.iter().copied().map(node).collect(),
        shards: shards.to_vec(),
    }
}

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
