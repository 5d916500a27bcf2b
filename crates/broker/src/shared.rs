//! What the supervisor of the shards shares with the service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use fanfare_core::id::NodeId;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::directory::Directory;
use crate::options::BrokerDeps;

/// One broker's.
pub(crate) struct Shared {
    pub(crate) deps: Arc<BrokerDeps>,
    pub(crate) directory: Arc<Directory>,
    /// Cancelled at shutdown: ends the tasks that watch and tick, and the reading of publish links.
    pub(crate) stop: CancellationToken,
    /// Cancelled once all leaderships have ended: ends the delivery and presence links.
    pub(crate) links: CancellationToken,
    /// Ends the presence link of each node: a node has one, or its guests would count twice.
    pub(crate) presence_links: Mutex<BTreeMap<NodeId, CancellationToken>>,
    /// Numbers the questions on them.
    pub(crate) claimants: AtomicU64,
}

impl Shared {
    /// Begins a task that ends at shutdown.
    #[track_caller]
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = self.stop.clone().run_until_cancelled_owned(task);
        self.deps.tasks().spawn(task);
    }
}
