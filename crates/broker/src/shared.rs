//! The state that the shard supervisor shares with the service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::pattern_feed::PatternFeed;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::archive::Storage;
use crate::deliver::DeliveryLinks;
use crate::directory::Directory;
use crate::loads::NodeLoads;
use crate::node_pools::NodePools;
use crate::options::BrokerDeps;
use crate::outbound::OutboundActor;
use crate::outbound::push_limits::PushLimits;
use crate::pattern_search::PatternSearches;
use crate::pins::NodePins;
use crate::quotas::Quotas;
use crate::rounds::Rounds;

/// The shared state of one broker.
pub(crate) struct Shared {
    pub(crate) deps: Arc<BrokerDeps>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) storage: Arc<Storage>,
    pub(crate) searches: PatternSearches,
    pub(crate) pins: NodePins,
    pub(crate) loads: NodeLoads,
    /// Its lock is taken after a shard's.
    pub(crate) pattern_feed: Arc<Mutex<PatternFeed>>,
    /// Held during a scrub.
    pub(crate) scrubbing: tokio::sync::Mutex<()>,
    /// The replicas whose last start has failed for damaged rows, with a text that names the file.
    pub(crate) stopped_by_damage: Mutex<BTreeMap<ShardId, (ReplicaId, String)>>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) rounds: Arc<Rounds>,
    pub(crate) outbound: Arc<OutboundActor>,
    pub(crate) push_limits: PushLimits,
    pub(crate) pools: NodePools,
    pub(crate) delivery_links: DeliveryLinks,
    /// Cancelled at shutdown, to stop the watch and tick tasks and the readers of publish links.
    pub(crate) stop: CancellationToken,
    /// Cancelled once all leaderships have ended, to close the delivery, pattern and presence links.
    pub(crate) links: CancellationToken,
    /// The token that closes each node's presence link. A node may have only one link, or its
    /// members would be counted twice.
    pub(crate) presence_links: Mutex<BTreeMap<NodeId, CancellationToken>>,
    /// The next claimant ID for a question on a presence link.
    pub(crate) claimants: AtomicU64,
}

impl Shared {
    /// Spawns a task that is cancelled at shutdown.
    #[track_caller]
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = self.stop.clone().run_until_cancelled_owned(task);
        self.deps.tasks().spawn(task);
    }
}
