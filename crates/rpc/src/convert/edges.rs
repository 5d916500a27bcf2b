//! Conversions for the calls of edge nodes to storage nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use fanfare_core::edge_nodes::{
    EdgeNode, EdgeReport, EdgeState, EdgeStatus, StorageStatus, ViewUpdate,
};
use fanfare_core::id::{Generation, NodeId, ShardId, Term};
use fanfare_core::view::{NodeState, View};

use super::Malformed;
use super::wire::{Required, Wire, wire, wire_names, wire_oneof};
use crate::edges::StorageReport;
use crate::pb::peer as pb;
use crate::pb::peer::storage_report;
use crate::public::{ClusterStatus, ShardStatus};
use crate::received::{NodeOverview, ShardOverview, Survey};

wire! {
    EdgeNode = pb::EdgeNode { id, name, addresses, version, level }
    (Option<EdgeNode>, EdgeReport) as (node, EdgeReport { state, clock_ahead_ms, unreached })
        = pb::EdgeReport { node, state, clock_ahead_ms, unreached }
    StorageReport as report = pb::StorageReport { report in Required }
    StorageStatus = pb::StorageStatus { view, metadata_leader, leads, reach, version, access, key_digests, is_closed }
    (ShardId, Term) as (shard, term) = pb::storage_status::Lead { shard, term }
}

wire_names! {
    EdgeState = pb::EdgeState { Joining, Serving, Draining, Stopped }
}

wire_oneof! {
    StorageReport = storage_report::Report {
        fields { heartbeat: Heartbeat { wall_ms, drain } }
        values { Refused = Refused, Status = Status }
    }
}

impl From<ViewUpdate> for pb::ViewUpdate {
    fn from(update: ViewUpdate) -> Self {
        match update {
            ViewUpdate::Whole(view) => Self {
                whole: Some((&*view).into()),
                commands: Vec::new(),
                version: view.version,
            },
            ViewUpdate::Commands { commands, version } => Self {
                whole: None,
                commands: commands.iter().map(Into::into).collect(),
                version,
            },
        }
    }
}

impl TryFrom<pb::ViewUpdate> for ViewUpdate {
    type Error = Malformed;

    fn try_from(update: pb::ViewUpdate) -> Result<Self, Malformed> {
        let pb::ViewUpdate {
            whole,
            commands,
            version,
        } = update;
        if let Some(whole) = whole {
            return Ok(Self::Whole(Wire::from_field(whole, "whole")?));
        }
        let commands = commands.into_iter().map(TryInto::try_into);
        Ok(Self::Commands {
            commands: commands.collect::<Result<_, _>>()?,
            version,
        })
    }
}

/// Describes an edge node in the form that operators receive for all nodes.
pub(super) fn edge_overview(edge: EdgeStatus) -> NodeOverview {
    let EdgeStatus {
        node,
        alive,
        draining,
        clock_ahead_ms,
    } = edge;
    NodeOverview {
        id: node.id,
        name: node.name,
        generation: Generation(1),
        state: Some(match draining {
            true => NodeState::Draining,
            false => NodeState::Active,
        }),
        addresses: node.addresses,
        alive,
        version: node.version,
        level: node.level,
        clock_ahead_ms,
        ..NodeOverview::default()
    }
}

fn edge_status(row: &NodeOverview) -> EdgeStatus {
    EdgeStatus {
        node: EdgeNode {
            id: row.id,
            name: row.name.clone(),
            addresses: row.addresses.clone(),
            version: row.version.clone(),
            level: row.level,
        },
        alive: row.alive,
        draining: row.state == Some(NodeState::Draining),
        clock_ahead_ms: row.clock_ahead_ms,
    }
}

/// Combines the live status that a storage node reported with the view of the edge node `node`,
/// which adds its own readiness and remarks.
pub(crate) fn relayed_status(survey: Survey, view: Arc<View>, node: NodeId) -> ClusterStatus {
    let nodes = || survey.overview.nodes.iter();
    let storage = || nodes().filter(|row| !row.is_edge());
    let those = |is: fn(&NodeOverview) -> bool| -> BTreeSet<NodeId> {
        storage().filter(|row| is(row)).map(|row| row.id).collect()
    };
    let shard = |row: &ShardOverview| {
        let replicas = || row.replicas.iter().chain(&row.leaving);
        let voters = replicas().filter(|replica| replica.votes == Some(true));
        let knows_voters = replicas().any(|replica| replica.votes.is_some());
        ShardStatus {
            leader: row.leader,
            term: row.term,
            behind: replicas().filter_map(|r| Some((r.id, r.behind?))).collect(),
            voters: knows_voters.then(|| voters.map(|replica| replica.id).collect()),
        }
    };
    let ahead = storage().filter_map(|row| Some((row.id, row.clock_ahead_ms?)));
    ClusterStatus {
        storage: None,
        view,
        shards: survey.overview.shards.iter().map(shard).collect(),
        alive: those(|row| row.alive),
        full: those(|row| row.full),
        slow: those(|row| row.slow_disk),
        node,
        not_ready: None,
        data_gone: those(|row| row.data_gone),
        versions: storage().map(|row| (row.id, row.version.clone())).collect(),
        ahead: ahead.collect(),
        edges: nodes()
            .filter(|row| row.is_edge())
            .map(edge_status)
            .collect(),
        metadata: survey.metadata.unwrap_or_default(),
        remarks: Vec::new(),
        faults: survey.faults,
        conditions: survey.conditions.into_values().collect(),
    }
}
