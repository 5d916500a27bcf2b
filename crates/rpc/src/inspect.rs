//! Operators' requests for what only each node knows, in core types. One node authorizes such a
//! request, passes it to all others and merges their responses.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::activity::TracePage;
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use futures_util::future::BoxFuture;

use crate::caller::{Caller, Reply};
use crate::outbox::OutboxReport;
use crate::roster::{
    NodeCounts, SessionFilter, SessionInfo, SessionsPage, SessionsRequest, Target, Unresponsive,
};
use crate::snapshots::{
    LoadRequest, LoadStatus, PinRequest, PinStatus, ReadRequest, ReleaseRequest,
};
use crate::trace::TraceAdmin;

/// The number of requests that a storage node may have pending at one edge node.
pub(crate) const MAX_FORWARDED: usize = 256;

/// Manages the sessions of all nodes. The implementation must check for the `admin` grant.
pub trait SessionAdmin: TraceAdmin {
    /// Returns a page of sessions, sorted by node and number.
    fn all_sessions(&self, caller: Caller, query: SessionQuery) -> Reply<ClusterSessions>;

    /// Ends sessions, and returns their number and the nodes that may still have some.
    fn disconnect_all(&self, caller: Caller, target: Target) -> Reply<(u64, Vec<Unresponsive>)>;
}

/// A request for a page of the sessions of all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionQuery {
    pub whom: SessionFilter,
    /// The node and number of the last session of the previous page.
    pub after: Option<(NodeId, u64)>,
    pub limit: usize,
}

/// A page of the sessions of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSessions {
    /// Each session with the name of its node.
    pub sessions: Vec<(String, SessionInfo)>,
    pub more: bool,
    pub unresponsive: Vec<Unresponsive>,
}

/// This node, as other nodes inspect it.
pub trait Inspected: Send + Sync + 'static {
    fn respond(&self, request: NodeRequest) -> BoxFuture<'_, NodeResponse>;

    /// Lists the edge nodes of a storage node.
    fn edges(&self) -> Vec<KnownNode>;
}

/// A request from a protocol adapter to the same adapter on another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdapterRequest {
    pub service: String,
    /// JSON that only the service understands.
    pub body: Arc<str>,
}

/// The protocol adapters of this node.
pub trait Adapters: Send + Sync + 'static {
    fn respond(self: Arc<Self>, requests: Vec<AdapterRequest>) -> BoxFuture<'static, NodeResponse>;
}

/// The nodes of the cluster, as protocol adapters reach them. Every call has a timeout.
pub trait Nodes: Send + Sync + 'static {
    /// Returns this node and the storage nodes. Their responses name the edge nodes.
    fn direct(&self) -> Vec<KnownNode>;

    /// Calls `node`. `through` is that node itself, or the storage node that has named it.
    fn call(
        &self,
        through: NodeId,
        node: KnownNode,
        requests: Vec<AdapterRequest>,
    ) -> BoxFuture<'_, InspectResponse>;

    /// Calls every node.
    fn call_all(&self, request: AdapterRequest) -> BoxFuture<'_, Responses>;
}

/// The name and the response of each node.
pub type Responses = BTreeMap<NodeId, (String, NodeResponse)>;

/// A request to one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeRequest {
    Sessions(SessionsRequest),
    Disconnect(Target),
    Trace {
        subject: String,
        after: u64,
    },
    /// Removes the trace of this subject, unless it is empty, and all cached messages.
    EraseTrace(String),
    Report,
    Outbox,
    /// Claims the outbox tables, if the node's view has this `held_at`. A node without `outbox.url`
    /// responds with its report.
    ClaimOutbox {
        held_at: u64,
        from_any_owner: bool,
    },
    /// Waits until the node and its replicas use at least this version of the rules.
    AwaitRules(u64),
    /// Waits briefly until the node has at least this version of the view.
    AwaitView(u64),
    /// These run in order. The response is that of the last one.
    Adapters(Vec<AdapterRequest>),
    /// Fails unless a majority confirms that the node leads the shard.
    ConfirmShard(ShardId),
    Pin(PinRequest),
    ReadPin(ReadRequest),
    ReleasePin(ReleaseRequest),
    Load(LoadRequest),
}

/// The response of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeResponse {
    Sessions(SessionsPage<SessionInfo>),
    Disconnected(u64),
    Trace(TracePage),
    Report(NodeReport),
    Outbox(OutboxReport),
    Rules(AppliedRules),
    /// The JSON with which a protocol adapter has responded.
    Adapter(String),
    Commit(ShardCommit),
    Pinned(PinStatus),
    Chunk(Bytes),
    /// Why a pin is of no use, however often the request is repeated.
    PinFailed(String),
    Load(LoadStatus),
    Done,
    /// Why the request was not carried out, or may not have been.
    Failed(String),
}

/// The shards whose replicas on a node have applied the requested version of the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedRules {
    pub shards: Vec<ShardId>,
}

/// What a shard's confirmed leader knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardCommit {
    /// Everything that was acknowledged before the request is at or before this entry.
    pub index: u64,
    /// Without those whose state differs from the leader's.
    pub voters: Vec<ReplicaId>,
}

/// The metrics and health of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    pub counts: NodeCounts,
    pub not_ready: Option<String>,
    pub remarks: Vec<String>,
}

/// A node, as another one sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownNode {
    pub id: NodeId,
    pub name: String,
    pub alive: bool,
}

/// A response that came from or through a storage node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InspectResponse {
    pub response: NodeResponse,
    /// Its edge nodes, unless the request was for one of them.
    pub edges: Vec<KnownNode>,
}

impl From<NodeResponse> for InspectResponse {
    fn from(response: NodeResponse) -> Self {
        let edges = Vec::new();
        Self { response, edges }
    }
}
