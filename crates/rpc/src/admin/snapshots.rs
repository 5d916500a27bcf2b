//! `fanfare.v1.SnapshotAdmin`, through which a command copies a cluster, or restores one. Its protobuf
//! file describes the calls.

use bytes::Bytes;
use fanfare_types::id::{ClusterId, NodeId, ReplicaId, ShardId};

use crate::caller::{Caller, Reply};
use crate::convert::wire::{Required, wire, wire_oneof};
use crate::pb::v1 as pb;
use crate::pb::v1::{load_shard_request, load_shard_response};

/// Serves snapshots. The implementation must check that the caller has the `admin` grant.
pub trait SnapshotAdmin: Send + Sync + 'static {
    fn begin_snapshot(&self, caller: Caller) -> Reply<SnapshotStart>;

    fn locate_shard(&self, caller: Caller, shard: ShardId) -> Reply<ShardSources>;

    fn pin_shard(&self, caller: Caller, request: PinRequest) -> Reply<PinStatus>;

    fn read_pin(&self, caller: Caller, request: ReadRequest) -> Reply<Chunk>;

    fn release_pin(&self, caller: Caller, request: ReleaseRequest) -> Reply<()>;

    fn read_view(&self, caller: Caller) -> Reply<StoredView>;

    fn finish_snapshot(&self, caller: Caller, snapshot: FinishedSnapshot) -> Reply<()>;

    fn load_shard(&self, caller: Caller, request: LoadRequest) -> Reply<LoadStatus>;

    fn recreate_shards(&self, caller: Caller, request: RecreateRequest) -> Reply<LostShards>;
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
    /// It is empty if the node has an older release.
    pub cluster_name: String,
}

/// A snapshot whose manifest is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishedSnapshot {
    pub id: String,
    pub started_ms: u64,
    pub repository: String,
    /// Whether its files have been read back, rather than written.
    pub is_verification: bool,
}

/// Asks for a new replica for each of some lost shards. The default request changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecreateRequest {
    pub shards: Vec<ShardId>,
    /// The encoded description of the snapshot, or nothing if the shards will start empty.
    pub snapshot: Bytes,
}

/// The shards that a running cluster cannot serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostShards {
    pub cluster: ClusterId,
    pub lost: Vec<ShardId>,
    /// The other shards without a leader.
    pub unavailable: Vec<ShardId>,
    pub last_snapshot_ms: u64,
}

/// One step in giving a shard of a restored cluster its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadRequest {
    pub cluster: ClusterId,
    pub shard: ShardId,
    /// The caller chooses it, so that the node can tell two loads apart.
    pub number: u64,
    pub step: LoadStep,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadStep {
    Begin {
        total_bytes: u64,
        /// Whether tables of messages may be damaged or absent.
        accepts_damage: bool,
        /// When the snapshot was started, in Unix milliseconds.
        snapshot_ms: Option<u64>,
    },
    Write {
        /// The ID of a table, or `None` for the checkpoint.
        table: Option<u64>,
        /// The bytes of all earlier chunks of this load.
        position: u64,
        data: Bytes,
    },
    Finish,
    Cancel,
    /// In place of a whole load: starts a recreated shard without any data.
    Empty,
}

/// The result of a [`LoadStep`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadStatus {
    Accepted,
    /// The request must be repeated.
    Working,
    /// Another caller is loading the shard.
    Occupied,
    /// The node does not have this load any more.
    Unknown,
    /// The shard has its files, from this load or from another.
    Loaded,
    /// The shard has its files, new epochs and a leader.
    Serving,
    /// Why the load has ended.
    Failed(String),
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
    StoredView = pb::ReadViewResponse { data, cluster_name }
    FinishedSnapshot = pb::FinishSnapshotRequest { id, started_ms, repository, is_verification }
    () as () = pb::FinishSnapshotResponse {}
    RecreateRequest = pb::RecreateShardsRequest { shards, snapshot }
    LostShards = pb::RecreateShardsResponse { cluster, lost, unavailable, last_snapshot_ms }
    LoadRequest = pb::LoadShardRequest { cluster, shard, number, step in Required }
    LoadStatus as status = pb::LoadShardResponse { status in Required }
}

wire_oneof! {
    LoadStep = load_shard_request::Step {
        fields {
            begin: Begin { total_bytes, accepts_damage, snapshot_ms }
            write: Write { table, position, data }
        }
        flags { Finish, Cancel, Empty }
    }
    LoadStatus = load_shard_response::Status {
        values { Failed = Failed }
        flags { Accepted, Working, Occupied, Unknown, Loaded, Serving }
    }
}
