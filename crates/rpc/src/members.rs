//! The calls between members of a cluster, in core types: identification, adoption, proposals to
//! the metadata leader, and heartbeats. `cluster` implements them, and this crate carries them over
//! gRPC.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::checksums::StateChecksums;
use fanfare_core::fitness::Condition;
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId, ShardId, Term};
use fanfare_core::readiness::Reach;
use fanfare_core::repair::Copies;
use fanfare_core::replica_lag::Replication;
use fanfare_core::view::{Addresses, Command, NodeState, Outcome, Refusal, StoreState, View};
use futures_util::future::BoxFuture;

/// The membership interface of a node, either local or remote.
pub trait Members: Send + Sync + 'static {
    /// Returns the node's identity, and what it knows about the calling node `name`. This is the
    /// only call that requires neither side to be a member.
    fn identify(&self, name: String) -> BoxFuture<'static, Result<NodeInfo, CallError>>;

    /// Makes an empty node a member. The change is durable when the call returns, and the call is
    /// idempotent.
    fn adopt(&self, adopt: Adopt) -> BoxFuture<'static, Result<(), AdoptError>>;

    /// Asks to join the cluster. `info` describes the caller, which must be empty. The call returns
    /// once the caller has been adopted, and is idempotent.
    fn join(&self, info: NodeInfo) -> BoxFuture<'static, Result<NodeId, JoinError>>;

    /// Proposes `command` to the metadata group, if this node leads it, and waits at most `within`.
    fn propose(
        &self,
        envelope: Envelope,
        command: Command,
        within: Duration,
    ) -> BoxFuture<'static, Result<Outcome, ProposeError>>;

    /// Sends the caller's status and returns that of the receiver, without its replicas.
    fn heartbeat(
        &self,
        envelope: Envelope,
        heartbeat: Heartbeat,
    ) -> BoxFuture<'static, Result<Heartbeat, CallError>>;

    /// Returns the newest view that the node has applied, or version 0 if there is none yet.
    fn view(&self, envelope: Envelope) -> BoxFuture<'static, Result<Arc<View>, CallError>>;

    /// Returns the node's replicas of all groups, with the end of each log.
    fn copies(&self, envelope: Envelope) -> BoxFuture<'static, Result<Copies, CallError>>;
}

/// Creates a [`Members`] client for the `HOST:PORT` of a peer listener. It connects lazily, and
/// calls to an unreachable address fail with [`CallError::Unreachable`].
pub trait Dial: Send + Sync + 'static {
    fn members(&self, address: &str) -> Arc<dyn Members>;

    /// Returns false if this node has failed to open a connection to `address`, for any kind of call, and
    /// fails again now. Nothing is tried while the last attempt has succeeded.
    fn can_connect(&self, address: &str) -> BoxFuture<'static, bool>;
}

/// The sender and receiver of a call. A node refuses a call that is not meant for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    pub cluster: ClusterId,
    pub to: NodeId,
    pub from: NodeId,
    /// The sender's generation, or 0 if it has lost its data.
    pub generation: Generation,
}

/// A node's description of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    /// The node name from its configuration.
    pub name: String,
    /// The cluster name from its configuration, or empty if it reports none.
    pub cluster_name: String,
    /// The zone from its configuration, whatever the feature level is.
    pub zone: Option<String>,
    pub addresses: Addresses,
    /// The highest feature level that its binary supports.
    pub level: u32,
    /// The `history.disk` that an empty node would have in a new cluster, or 0 if that is not known.
    pub history_disk: u64,
    pub stage: Stage,
    /// What its view records about the calling node.
    pub you: Option<Known>,
}

/// Whether a node has joined a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Its disk has no marker, and it waits to be adopted.
    Empty,
    /// Its disk has a marker.
    Member {
        cluster: ClusterId,
        node: NodeId,
        generation: Generation,
        /// The version of the view that it has applied, or 0 if there is none yet.
        view: u64,
    },
}

/// What a view records about a node that has looked itself up by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Known {
    pub node: NodeId,
    /// The last recorded generation. It is 0 if the node never started, and so has no data to lose.
    pub generation: Generation,
    pub disk: DiskId,
    pub store: StoreState,
    pub state: NodeState,
    /// Whether the responding node is currently in contact with a node of this name.
    pub alive: bool,
    /// How often the last generation had renewed its data directory at its last heartbeat. A
    /// directory with a lower count is an older copy.
    pub renewals: u64,
}

/// The membership that is assigned to an empty node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adopt {
    pub cluster: ClusterId,
    /// The node's new ID.
    pub node: NodeId,
    /// The new ID of its disk.
    pub disk: DiskId,
    /// The members' addresses and the node's replica of the metadata group. This is only a hint for
    /// finding the group, whose log is authoritative.
    pub view: View,
}

/// A node's periodic status report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heartbeat {
    pub generation: Generation,
    /// The version of the view that it has applied.
    pub view: u64,
    /// The leader of the metadata group, as far as this node knows.
    pub leader: Option<NodeId>,
    /// One entry per shard replica on the node, up to [`Heartbeat::MAX_REPLICAS`].
    pub replicas: Vec<ReplicaStatus>,
    /// Whether its free disk space is below the reserve.
    pub full: bool,
    /// A request from the metadata leader to the leader of a shard in a given term.
    pub hand_over: Option<HandOver>,
    /// The recent duration of a disk sync, if there was one. It is sent in whole microseconds.
    pub sync: Option<Duration>,
    /// What the node can serve. `None` if clients should not be sent to it, or from older versions.
    pub reach: Option<Reach>,
    /// The [`RULES`](fanfare_core::checksums::RULES) of its binary, or 0 from older versions.
    pub rules: u64,
    /// Whether its data directory has disappeared. The node then also counts as `full`.
    pub store_gone: bool,
    /// The version of its binary, or empty from older versions.
    pub version: String,
    /// Its wall clock in Unix milliseconds, or 0 from older versions.
    pub wall_ms: u64,
    /// How often this generation has durably renewed its data directory.
    pub renewals: u64,
    /// A value that is equal on nodes that admit the same clients, or 0 from older versions.
    pub access: u32,
    /// A digest of the keys in each section of its configuration, such as `push`.
    pub key_digests: Vec<(String, u32)>,
    /// `None` while its view is changing, and from older versions.
    pub view_hash: Option<ViewHash>,
    /// The free space of its volume above the reserve. `None` if unknown, and from older versions.
    pub free_bytes: Option<u64>,
    /// The state of its links and its disk, or `None` from older versions.
    pub condition: Option<Condition>,
}

/// A checksum of one version of the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ViewHash {
    pub version: u64,
    pub crc: u32,
}

/// A request to move a shard's leadership to another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandOver {
    pub shard: ShardId,
    /// The term of the leadership to end, so that a late duplicate has no effect.
    pub term: Term,
    pub successor: ReplicaId,
}

impl Heartbeat {
    /// The maximum number of replicas per heartbeat. Any others are omitted.
    pub const MAX_REPLICAS: usize = 4_096;
}

/// The status of a shard's replica, as its node reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub shard: ShardId,
    pub replica: ReplicaId,
    pub term: Term,
    /// Whether it leads in `term`.
    pub leads: bool,
    /// The index of the last applied entry.
    pub applied: u64,
    /// On the leader, the number of entries by which each other replica lags.
    pub behind: Vec<(ReplicaId, u64)>,
    /// Its state checksums, and how they compare with those of the other replicas.
    pub checksums: StateChecksums,
    /// On the leader, the voters, which is empty during a membership change. `None` if they are
    /// unknown, or from older versions.
    pub voters: Option<Vec<ReplicaId>>,
    /// The size of its durable history, in files and in memory, or 0 from older versions.
    pub bytes: u64,
    /// Whether it has a damaged file that has not been healed.
    pub damaged: bool,
    /// The bytes that it, or its followers, still have to receive.
    pub replication: Replication,
}

/// A membership call that did not get a proper response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// A different node, or a member of another cluster, responded at that address.
    #[error("a different node responded than the one that was called")]
    NotForMe {
        cluster: Option<ClusterId>,
        node: Option<NodeId>,
    },
    /// The receiver knows a later generation of the sender, so the sender is a stale process.
    #[error("a later start of this node is known: generation {known}")]
    OldGeneration { known: Generation },
    /// The call was not sent.
    #[error("cannot reach the node: {0}")]
    Unreachable(String),
    /// The call was sent but got no response, so it may have taken effect.
    #[error("no response from the node")]
    NoAnswer,
}

/// The reason why a node was not adopted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdoptError {
    /// The node is already a member under a different identity.
    #[error("the node is a member of cluster {cluster}, as node {node}")]
    Member { cluster: ClusterId, node: NodeId },
    /// The view lacks the node, has a different name or disk for it, or gives it no replica.
    #[error("the cluster does not know this node")]
    NotInView,
    #[error("the node's disk failed: {0}")]
    Disk(String),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The reason why a node was not admitted to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The refusal is permanent unless the cluster changes.
    #[error("the cluster refuses the node")]
    Refused(#[source] Refusal),
    /// The cluster admits no node without a credential.
    #[error("the cluster does not accept new nodes by itself")]
    Closed,
    /// The caller should try again later.
    #[error("not accepted yet: {0}")]
    Later(String),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The reason why a proposal to the metadata group has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The command was not proposed, and should be sent to `leader`.
    #[error("this node does not lead the metadata group; the leader is {leader:?}")]
    NotLeader { leader: Option<NodeId> },
    /// The command was not proposed, because the leader has no majority or is not running the
    /// group.
    #[error("the metadata group has no leader with a majority")]
    NoQuorum,
    /// The command was not proposed, because the call was for another node or generation.
    #[error("a different node responded than the one that was called")]
    NotForMe,
    /// The call was not sent.
    #[error("cannot reach the node: {0}")]
    Unreachable(String),
    /// The command may have been committed, or may be committed later.
    #[error("sent, but the outcome is unknown")]
    Unknown,
}

impl ProposeError {
    /// Returns true if the command was definitely not proposed, so that it can be sent again.
    #[must_use]
    pub fn is_safe_to_retry(&self) -> bool {
        match self {
            Self::NotLeader { .. } | Self::NoQuorum | Self::NotForMe | Self::Unreachable(_) => true,
            Self::Unknown => false,
        }
    }
}
