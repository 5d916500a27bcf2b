//! The status of a dev cluster for the demo page: each node's phase and each shard's leader.

use std::net::SocketAddr;

use fanfare_core::id::NodeId;
use fanfare_core::name::TopicName;
use fanfare_core::view::View;
use fanfare_rpc::public::ShardStatus;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Cluster, NodeInspector, Phase};

/// Maximum number of topics in one request.
const MAX_TOPICS: usize = 32;

/// The status of a dev cluster. Nodes are numbered from 1, and shards from 0.
#[derive(Debug, Serialize)]
pub(super) struct DevStatus {
    /// The version of the newest view on any running node, or 0 if none has a view.
    version: u64,
    nodes: Vec<NodeStatus>,
    shards: Vec<ShardLeadership>,
    /// The shard of each requested topic.
    topics: BTreeMap<String, u32>,
}

#[derive(Debug, Serialize)]
struct NodeStatus {
    number: usize,
    name: String,
    edge: SocketAddr,
    phase: Phase,
}

#[derive(Debug, Serialize)]
struct ShardLeadership {
    /// `None` during an election, or while none can be won.
    leader: Option<usize>,
    term: u64,
    replicas: Vec<usize>,
}

/// Collects the status from all nodes that can be inspected. `topics` is a comma-separated list.
pub(super) fn collect(cluster: &Cluster, topics: &str) -> DevStatus {
    let mut nodes = Vec::new();
    let mut known = Vec::new();
    for (at, slot) in cluster.nodes.iter().enumerate() {
        let seen = slot.seen.lock().clone();
        nodes.push(NodeStatus {
            number: at + 1,
            name: format!("n{}", at + 1),
            edge: slot.edge,
            phase: seen.phase,
        });
        known.extend(seen.inspector.as_ref().and_then(NodeInspector::view));
    }
    let newest = known.iter().map(|(view, _)| view);
    let Some(view) = newest.max_by_key(|view| view.version).map(Arc::clone) else {
        return DevStatus {
            version: 0,
            nodes,
            shards: Vec::new(),
            topics: BTreeMap::new(),
        };
    };
    let names = topics.split(',').take(MAX_TOPICS);
    let names = names.filter_map(|name| name.parse::<TopicName>().ok());
    let topics = names.filter_map(|name| Some((name.to_string(), view.shard_of(&name)?.0)));
    let topics = topics.collect();
    DevStatus {
        version: view.version,
        shards: shards(&view, &known, &nodes),
        nodes,
        topics,
    }
}

/// Returns each shard with the leader of the highest known term, if that node is running.
fn shards(
    view: &View,
    known: &[(Arc<View>, Vec<ShardStatus>)],
    nodes: &[NodeStatus],
) -> Vec<ShardLeadership> {
    let number = |id: NodeId| {
        let name = &view.nodes.get(&id)?.name;
        nodes.iter().find(|node| node.name == *name)
    };
    let rows = view.shards.iter().enumerate();
    rows.map(|(at, row)| {
        let reported = known.iter().filter_map(|(_, shards)| shards.get(at));
        let best = reported.max_by_key(|shard| (shard.term, shard.leader.is_some()));
        let leader = best.and_then(|shard| number(shard.leader?));
        let runs = |node: &&NodeStatus| !matches!(node.phase, Phase::Down | Phase::Starting);
        let replicas = row.replicas.iter();
        ShardLeadership {
            leader: leader.filter(runs).map(|node| node.number),
            term: best.map_or(0, |shard| shard.term.0),
            replicas: replicas
                .filter_map(|replica| Some(number(replica.node)?.number))
                .collect(),
        }
    })
    .collect()
}
