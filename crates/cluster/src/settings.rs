//! The configuration and dependencies of a node's membership.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::barrier::Barriers;
use fanfare_consensus::{GroupConfig, GroupDeps, GroupId};
use fanfare_core::id::ReplicaId;
use fanfare_core::readiness::Reach;
use fanfare_core::repair::Copies;
use fanfare_core::view::Addresses;
use fanfare_host::{Clock, Disk, Rng};
use fanfare_rpc::members::{Dial, ReplicaStatus};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::Routes;
use crate::key_digests::KeyDigests;

/// Whether new nodes may join the cluster through this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Any node may join that can reach this node's peer listener and is reachable at its own.
    Open,
    /// No node may join by itself.
    Closed,
}

/// A node's membership configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// The name of the cluster. An empty name matches any cluster.
    pub cluster: String,
    /// The name of the node, which is unique in the cluster.
    pub name: String,
    /// The zone of the node. It is unused below feature level 11.
    pub zone: Option<String>,
    /// True if the node should lead only while no other node can.
    pub votes_only: bool,
    pub addresses: Addresses,
    /// The peer addresses of the founding nodes, which may include this one. If this is empty, the
    /// node forms a cluster by itself.
    pub seeds: Vec<String>,
    /// True if the node creates a cluster whenever its directory is empty (`--single-node`).
    pub is_single_node: bool,
    /// How long after its start the node listens for an old cluster, before it creates one alone.
    pub listen_time: Duration,
    /// The highest feature level that this binary supports.
    pub level: u32,
    /// The version of the binary, as shown to operators.
    pub version: String,
    /// The maximum payload size in bytes for a new cluster.
    pub payload_limit: u64,
    /// The bytes of history that this node may hold across all its replicas. If this is 0, it
    /// reports no budget.
    pub history_budget: u64,
    /// The bytes of history files that this node may hold, or 0 for the default.
    pub history_disk: u64,
    pub admission: Admission,
    /// The maximum number of edge nodes that this node accepts.
    pub max_edges: usize,
    /// True if clients need credentials, which this node's edge nodes then require too.
    pub is_closed: bool,
    /// The timeouts of the metadata group. The replica id is filled in once it is known.
    pub group: GroupConfig,
    pub times: Times,
}

impl Config {
    /// The default of `max_edges`.
    pub const MAX_EDGES: usize = 1_024;

    /// Returns the production defaults.
    #[must_use]
    pub fn new(name: String, addresses: Addresses, seeds: Vec<String>, level: u32) -> Self {
        Self {
            cluster: String::new(),
            name,
            zone: None,
            votes_only: false,
            addresses,
            seeds,
            is_single_node: false,
            listen_time: Duration::ZERO,
            level,
            version: String::new(),
            payload_limit: 64 << 10,
            history_budget: 0,
            history_disk: 0,
            admission: Admission::Closed,
            max_edges: Self::MAX_EDGES,
            is_closed: false,
            group: GroupConfig::new(GroupId::Meta, ReplicaId(0)),
            times: Times::default(),
        }
    }
}

/// The intervals and timeouts of membership, all on the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// The interval between heartbeats to each node.
    pub heartbeat: Duration,
    /// A node that is silent for this long is suspected. That is reported, but moves no replicas.
    pub suspect: Duration,
    /// A node that is silent for this long is considered down, and its replicas should be rebuilt
    /// elsewhere.
    pub away: Duration,
    /// How long a node must have led the metadata group before it rebuilds the replicas of silent
    /// nodes. Operator requests do not wait for this.
    pub stable_period: Duration,
    /// The interval between queries to the seeds, and between controller rounds.
    pub round: Duration,
    /// The timeout for one request to another node.
    pub call: Duration,
    /// The delay before a proposal is retried at the current leader.
    pub retry: Duration,
    /// The default timeout for a proposal.
    pub propose: Duration,
    /// The interval at which a running node renews its data directory. A copy that predates the
    /// last renewal is detected as stale.
    pub renew: Duration,
    /// How long `init` waits for the adopted nodes to elect a leader.
    pub init: Duration,
}

impl Default for Times {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(500),
            suspect: Duration::from_secs(3),
            away: Duration::from_secs(300),
            stable_period: Duration::from_secs(30),
            round: Duration::from_secs(1),
            call: Duration::from_secs(2),
            retry: Duration::from_millis(100),
            propose: Duration::from_secs(5),
            renew: Duration::from_secs(5),
            init: Duration::from_secs(30),
        }
    }
}

/// The dependencies that the node provides to its membership.
#[derive(Clone)]
pub struct Deps {
    /// The node's store, server, wire, clock and task tracker.
    pub groups: GroupDeps,
    pub disk: Arc<dyn Disk>,
    /// The data directory, which holds the marker.
    pub dir: PathBuf,
    pub dial: Arc<dyn Dial>,
    pub rng: Arc<dyn Rng>,
    /// The address book, which the Raft transport also uses.
    pub routes: Routes,
    /// The status of this node's shard replicas.
    pub replicas: watch::Receiver<Vec<ReplicaStatus>>,
    /// The shards that this node can serve, or `None` while clients should not be sent to it.
    pub reach: watch::Receiver<Option<Reach>>,
    /// The average delay that process pauses add to a request, or `None` if there has been no
    /// pause.
    pub pause_delay: watch::Receiver<Option<Duration>>,
    /// Returns a hash of the client authentication settings, or 0 if it is not reported.
    pub access: Arc<dyn Fn() -> u32 + Send + Sync>,
    pub key_digests: KeyDigests,
    /// The shard replicas that run on this node, which are used to assess a group that has lost its
    /// majority.
    pub copies: watch::Receiver<Copies>,
    /// The hooks with which tests pause a membership change.
    pub barriers: Barriers,
    /// Stops all membership tasks.
    pub stop: CancellationToken,
}

impl Deps {
    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.groups.clock
    }
}
