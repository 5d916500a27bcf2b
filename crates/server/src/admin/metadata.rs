//! Access to the cluster metadata, which is the same on storage nodes and edge nodes.

use std::sync::Arc;

use fanfare_cluster::{ClusterHandle, EdgeMember, ProposeFailed};
use fanfare_core::id::NodeId;
use fanfare_core::view::{Command, Outcome, View};
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::watch;

/// Reads and changes the metadata.
pub(crate) trait MetadataAccess: Send + Sync + 'static {
    /// Returns the ID of this node.
    fn node(&self) -> NodeId;

    fn view(&self) -> watch::Receiver<Arc<View>>;

    /// Returns true if this node knows a cluster, even if it has not applied a view yet.
    fn has_cluster(&self) -> bool;

    /// Returns how many milliseconds this node's wall clock is ahead of the others, if known.
    fn clock_ahead_ms(&self) -> Option<i64>;

    fn propose<'a>(&'a self, command: &'a Command)
    -> BoxFuture<'a, Result<Outcome, ProposeFailed>>;
}

impl MetadataAccess for ClusterHandle {
    fn node(&self) -> NodeId {
        self.identity().node
    }

    fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view()
    }

    fn has_cluster(&self) -> bool {
        self.newest_view().is_bootstrapped()
    }

    fn clock_ahead_ms(&self) -> Option<i64> {
        self.clocks().remove(&self.identity().node)
    }

    fn propose<'a>(
        &'a self,
        command: &'a Command,
    ) -> BoxFuture<'a, Result<Outcome, ProposeFailed>> {
        self.propose(command).boxed()
    }
}

impl MetadataAccess for EdgeMember {
    fn node(&self) -> NodeId {
        self.id()
    }

    fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view()
    }

    fn has_cluster(&self) -> bool {
        self.view().borrow().is_bootstrapped()
    }

    fn clock_ahead_ms(&self) -> Option<i64> {
        self.status().clock_ahead_ms
    }

    fn propose<'a>(
        &'a self,
        command: &'a Command,
    ) -> BoxFuture<'a, Result<Outcome, ProposeFailed>> {
        self.propose(command).boxed()
    }
}
