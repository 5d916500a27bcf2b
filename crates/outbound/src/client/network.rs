//! The resources that all clients of a node share, including its file descriptors.

use std::sync::Arc;

use fanfare_host::{Clock, Connector, TlsConnector};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// What a client needs from its node.
pub struct Network {
    pub clock: Arc<dyn Clock>,
    pub connector: Arc<dyn Connector>,
    pub tls: TlsConnector,
    pub descriptors: Descriptors,
    pub tasks: TaskTracker,
    /// Closes all connections.
    pub stop: CancellationToken,
    pub user_agent: String,
}

/// The file descriptors for outgoing connections.
pub struct Descriptors {
    reserved: Arc<Semaphore>,
    shared: Arc<Semaphore>,
    loans: Arc<Semaphore>,
    total: usize,
}

impl Descriptors {
    /// Allows `reserved` connections, and more by borrowing up to half of the permits of incoming
    /// ones. So neither direction can lock out the other, or take the descriptors of the log.
    pub fn new(reserved: usize, incoming: Arc<Semaphore>) -> Self {
        let loans = incoming.available_permits() / 2;
        Self {
            total: reserved + loans,
            reserved: Arc::new(Semaphore::new(reserved)),
            loans: Arc::new(Semaphore::new(loans)),
            shared: incoming,
        }
    }

    /// Returns the limit of one client, so that a provider that hangs leaves some for the others.
    pub(crate) fn per_client(&self) -> usize {
        self.total - self.total / 4
    }

    pub(super) fn quota(&self) -> Arc<Semaphore> {
        Arc::new(Semaphore::new(self.per_client()))
    }

    /// Returns the permits to hold while one connection is open.
    pub(super) fn take(&self, quota: &Arc<Semaphore>) -> Option<Vec<OwnedSemaphorePermit>> {
        let take = |from: &Arc<Semaphore>| Arc::clone(from).try_acquire_owned().ok();
        match take(&self.reserved) {
            Some(permit) => Some(vec![take(quota)?, permit]),
            None => Some(vec![take(quota)?, take(&self.loans)?, take(&self.shared)?]),
        }
    }
}
