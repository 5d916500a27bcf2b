//! What a broker is built with, and what an operator may set of it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::barrier::{Barrier, Barriers};
use fanfare_consensus::{Codec, GroupDeps};
use fanfare_core::dedup::Dedup;
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::likeness::Reports;
use fanfare_core::shard::{Block, Entry};
use fanfare_core::view::{Command, View};
use fanfare_host::{Rng, Tasks};
use tokio::sync::watch;

use crate::metrics::Metrics;

/// What a broker is built with.
pub struct BrokerDeps {
    /// This node.
    pub node: NodeId,
    /// Store, server, wire, clock and tasks of its groups.
    pub groups: GroupDeps,
    pub rng: Arc<dyn Rng>,
    /// The cluster's metadata as this node knows it.
    pub view: watch::Receiver<Arc<View>>,
    /// The stored form of a shard's entries, and of the blocks of its snapshots.
    pub entries: Arc<dyn Codec<Entry>>,
    pub blocks: Arc<dyn Codec<Block>>,
    /// Proposes a change of the view and does not wait: a shard has begun, replicas have left its group, or
    /// lack what they had acknowledged and need other ids. Called again while the view does not say so.
    pub propose: Arc<dyn Fn(Command) + Send + Sync>,
    /// Nodes whose disk has no room, as far as this one has heard.
    pub full: watch::Receiver<BTreeSet<NodeId>>,
    /// What other nodes tell of the state of their replicas, as far as this one has heard.
    pub reports: watch::Receiver<Arc<Reports>>,
    /// Told where a move is; for tests, which stop it there.
    pub barriers: Barriers,
    pub metrics: Arc<Metrics>,
    pub options: BrokerOptions,
}

impl BrokerDeps {
    /// A move of a shard's replica is here.
    pub(crate) async fn pass(&self, barrier: Barrier, shard: ShardId) {
        self.barriers.pass(barrier, Some(shard)).await;
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.groups.tasks
    }

    pub(crate) fn now(&self) -> Duration {
        self.groups.clock.now()
    }

    /// Has the view give other ids to replicas of a node.
    pub(crate) fn mark_lost(&self, node: NodeId, replicas: Vec<ReplicaId>) {
        (self.propose)(Command::ReplicasLost { node, replicas });
    }

    pub(crate) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }
}

/// Sizes and times of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerOptions {
    /// Bytes of drafts that may be in flight for one shard; more are refused as overloaded.
    /// Default: 8 MiB.
    pub shard_bytes: usize,
    /// Bytes of history this node may hold over all its shards. Default: 1 GiB.
    pub history_budget: u64,
    /// Bytes of members in the shards that this node leads, and as many of their lists. Default: 64 MiB.
    pub presence_bytes: u64,
    /// Keys that a shard knows at a time; all nodes must have the same. Default: [`Dedup::MAX_ROWS`].
    pub shard_keys: usize,
    /// How long a topic's actor stays that nobody follows and that holds nothing. Default: 1 min.
    pub linger: Duration,
    /// Silence of a shard's leader after which an election begins; each replica draws up to twice as
    /// long. Default: 500 ms.
    pub election: Duration,
    /// How long a replica may fail to run before another takes its place. Default: 3 min.
    pub patience: Duration,
    /// Pause between two looks at whether what is retained is still what was placed. Default: 250 ms.
    pub verify_every: Duration,
}

impl Default for BrokerOptions {
    fn default() -> Self {
        Self {
            shard_bytes: 8 << 20,
            history_budget: 1 << 30,
            presence_bytes: 64 << 20,
            shard_keys: Dedup::MAX_ROWS,
            linger: Duration::from_secs(60),
            election: Duration::from_millis(500),
            patience: Duration::from_secs(180),
            verify_every: Duration::from_millis(250),
        }
    }
}
