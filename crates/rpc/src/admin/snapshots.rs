//! `fanfare.v1.SnapshotAdmin`, through which a command copies a cluster. Its protobuf file describes
//! the calls.

use bytes::Bytes;
use fanfare_types::id::{ClusterId, NodeId, ReplicaId, ShardId};

use crate::caller::{Caller, Reply};
use crate::convert::wire::{Required, wire};
use crate::pb::v1 as pb;

/// Serves snapshots. The implementation must check that the caller has the `admin` grant.
pub trait SnapshotAdmin: Send + Sync + 'static {
    fn begin_snapshot(&self, caller: Caller) -> Reply<SnapshotStart>;

    fn locate_shard(&self, caller: Caller, shard: ShardId) -> Reply<ShardSources>;

    fn pin_shard(&self, caller: Caller, request: PinRequest) -> Reply<PinStatus>;

    fn read_pin(&self, caller: Caller, request: ReadRequest) -> Reply<Chunk>;

    fn release_pin(&self, caller: Caller, request: ReleaseRequest) -> Reply<()>;

    fn read_view(&self, caller: Caller) -> Reply<StoredView>;

    fn finish_snapshot(&self, caller: Caller, snapshot: FinishedSnapshot) -> Reply<()>;
}

/// The cluster at the start of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotStart {
    pub cluster: ClusterId,
    pub lineage: ClusterId,
    pub shards: u32,
    pub started_ms: u64,
}

/// The entry that a copy of a shard must have, and the replicas that can provide one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardSources {
    pub index: u64,
    /// In the order of their IDs.
    pub sources: Vec<Source>,
}

/// A replica that a shard can be copied from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub replica: ReplicaId,
    pub node: NodeId,
    pub node_name: String,
}

/// Identifies a checkpoint that a node keeps, with its tables, for a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PinId {
    pub node: NodeId,
    /// The reader chooses it, so that a repeated request opens no second pin.
    pub number: u64,
}

/// Asks a replica for a checkpoint that has the entry `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PinRequest {
    pub pin: PinId,
    pub shard: ShardId,
    pub replica: ReplicaId,
    pub index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PinStatus {
    /// `None` until the checkpoint is written.
    pub checkpoint_bytes: Option<u64>,
}

/// Asks for a part of a pinned file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    pub pin: PinId,
    /// The ID of a table, or `None` for the checkpoint.
    pub table: Option<u64>,
    pub offset: u64,
    pub max_bytes: u64,
}

/// A part of a pinned file, which may be shorter than requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    pub data: Bytes,
}

/// Ends a pin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleaseRequest {
    pub pin: PinId,
    /// The ID of a table that the node should verify.
    pub suspect_table: Option<u64>,
}

/// The view in its stored format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredView {
    pub data: Bytes,
}

/// A snapshot whose manifest is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishedSnapshot {
    pub id: String,
    pub started_ms: u64,
}

wire! {
    SnapshotStart = pb::BeginSnapshotResponse { cluster, lineage, shards, started_ms }
    ShardId as shard = pb::LocateShardRequest { shard }
    ShardSources = pb::LocateShardResponse { index, sources }
    Source = pb::locate_shard_response::Source { replica, node, node_name }
    PinId = pb::PinId { node, number }
    PinRequest = pb::PinShardRequest { pin in Required, shard, replica, index }
    PinStatus = pb::PinShardResponse { checkpoint_bytes }
    ReadRequest = pb::ReadPinRequest { pin in Required, table, offset, max_bytes }
    Chunk = pb::ReadPinResponse { data }
    ReleaseRequest = pb::ReleasePinRequest { pin in Required, suspect_table }
    () as () = pb::ReleasePinResponse {}
    StoredView = pb::ReadViewResponse { data }
    FinishedSnapshot = pb::FinishSnapshotRequest { id, started_ms }
    () as () = pb::FinishSnapshotResponse {}
}
