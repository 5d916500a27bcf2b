//! Conversions for cluster administration: the view and dumps.

use fanfare_core::id::NodeId;
use fanfare_core::placement::meta_voters;
use fanfare_core::position::Epoch;
use fanfare_core::view::{Hold, Node, Replica, ShardRow};
use fanfare_core::zone::{self, Zone};

use super::edges::edge_overview;
use super::id_bytes;
use super::wire::Wire;
use crate::pb::v1 as pb;
use crate::public::{ClusterStatus, ShardStatus, TopicDump};
use crate::received::{NodeOverview, ReplicaOverview, ShardOverview};

/// The rows per message of a dump, well below any message size limit.
const DUMP_ROWS: usize = 10_000;

impl From<ClusterStatus> for pb::ClusterView {
    fn from(status: ClusterStatus) -> Self {
        let ClusterStatus {
            view,
            shards,
            alive,
            full,
            slow,
            node: responses,
            not_ready,
            data_gone,
            mut versions,
            ahead,
            metadata,
            remarks,
            edges,
            storage,
            faults,
            conditions,
        } = status;
        let voters = meta_voters(&view);
        let node = |row: &Node| NodeOverview {
            id: row.id,
            name: row.name.clone(),
            generation: row.generation,
            state: Some(row.state),
            addresses: row.addresses.clone(),
            store: Some(row.store),
            departing: view.departing.contains_key(&row.id),
            heir: view.departing.get(&row.id).copied().flatten(),
            alive: alive.contains(&row.id),
            meta_voter: voters.iter().any(|voter| voter.node == row.id),
            full: full.contains(&row.id),
            slow_disk: slow.contains(&row.id),
            data_gone: data_gone.contains(&row.id),
            version: versions.remove(&row.id).unwrap_or_default(),
            level: row.level,
            clock_ahead_ms: ahead.get(&row.id).copied(),
        };
        let nodes = view.nodes.values().map(node).map(Into::into).collect();
        let edges = edges.into_iter().map(edge_overview);
        let zones = zone::all(&view, &metadata.voters);
        let unknown = ShardStatus::default();
        let statuses = shards.iter().chain(std::iter::repeat(&unknown));
        let shards = view.shards.iter().zip(statuses);
        Self {
            version: view.version,
            nodes,
            edge_nodes: edges.map(Into::into).collect(),
            shards: shards.map(|(row, now)| shard(row, now).into()).collect(),
            readiness: Some(pb::Readiness {
                node: responses.0,
                why_not: not_ready.map_or_else(String::new, |why| why.to_string()),
            }),
            metadata: Some(metadata.into()),
            hold: view
                .hold
                .as_ref()
                .map(|hold| hold_to_pb(hold, view.copy_of.as_deref())),
            storage: storage.map(Into::into),
            remarks,
            faults: faults.to_wire(),
            conditions: conditions.to_wire(),
            zones: zones.into_iter().map(zone_to_pb).collect(),
        }
    }
}

fn zone_to_pb(zone: Zone) -> pb::Zone {
    pb::Zone {
        name: zone.name,
        nodes: zone.nodes.iter().map(|node| node.0).collect(),
        majority_of_shards: zone.majority_of_shards.iter().map(|id| id.0).collect(),
        majority_of_metadata: zone.majority_of_metadata,
    }
}

fn hold_to_pb(hold: &Hold, copy_of: Option<&str>) -> pb::Hold {
    pb::Hold {
        snapshot_ms: hold.snapshot_ms,
        missing_shards: hold.missing.keys().map(|id| id.0).collect(),
        is_scratch: hold.is_scratch,
        copy_of: copy_of.unwrap_or_default().to_owned(),
    }
}

fn shard(row: &ShardRow, now: &ShardStatus) -> ShardOverview {
    let replica = |&Replica { id, node }: &Replica| ReplicaOverview {
        id,
        node,
        behind: now.behind.iter().find(|row| row.0 == id).map(|row| row.1),
        votes: now.voters.as_ref().map(|voters| voters.contains(&id)),
    };
    ShardOverview {
        leader: now.leader,
        term: now.term,
        replicas: row.replicas.iter().map(replica).collect(),
        leaving: row.leaving.iter().map(replica).collect(),
    }
}

/// Splits a topic's dump into one or more messages with a bounded number of rows.
pub(crate) fn dump_to_pb(dump: &TopicDump) -> Vec<pb::TopicDump> {
    let TopicDump {
        node: NodeId(node),
        topic,
        class,
        epoch: Epoch(epoch),
        start,
        head,
        chain,
        rows,
    } = dump;
    let part = |rows: &[(fanfare_core::position::Offset, u128)]| pb::TopicDump {
        node: *node,
        topic: topic.as_str().to_owned(),
        class: Some(*class).to_wire(),
        epoch: *epoch,
        start: Some((*start).into()),
        head: Some((*head).into()),
        chain: id_bytes(*chain),
        rows: rows
            .iter()
            .map(|(offset, hash)| pb::DumpRow {
                offset: offset.0,
                hash: id_bytes(*hash),
            })
            .collect(),
    };
    match rows.is_empty() {
        true => vec![part(&[])],
        false => rows.chunks(DUMP_ROWS).map(part).collect(),
    }
}
