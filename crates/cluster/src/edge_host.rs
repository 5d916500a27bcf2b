//! A storage node's end of the links of edge nodes. `core::edge_nodes::Registry` decides.
//!
//! A link has no task and no timer. It runs when a report arrives or this node's status changes, so
//! that an idle edge node costs almost nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use fanfare_core::edge_nodes::{
    EdgeLink, EdgeNode, EdgeReport, EdgeStatus, StorageStatus, ViewUpdate,
};
use fanfare_core::id::NodeId;
use fanfare_rpc::edges::{EdgeHost, StorageReport};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::watch;

use crate::ClusterHandle;
use crate::registration::Registration;
use crate::shared::{Shared, publish_if_changed};

/// Serves the edge nodes.
pub(crate) struct Host(pub(crate) Arc<Shared>);

impl EdgeHost for Host {
    fn link(
        &self,
        node: EdgeNode,
        first: EdgeReport,
        reports: BoxStream<'static, EdgeReport>,
    ) -> BoxStream<'static, StorageReport> {
        let shared = Arc::clone(&self.0);
        let (view, now) = (shared.newest_view(), shared.deps.clock().now());
        let (id, name) = (node.id, node.name.clone());
        let opened = shared.edges.lock().open(node, first, &view, now);
        let link = match opened {
            Ok(link) => link,
            Err(why) => {
                shared.edges_refused.inc();
                tracing::debug!(%id, ?name, %why, "an edge node was refused");
                return stream::iter([StorageReport::Refused(why.to_string())]).boxed();
            }
        };
        tracing::debug!(%id, ?name, "an edge node has connected");
        let mut status = shared.edge_status.subscribe();
        status.mark_changed();
        let open = OpenLink {
            shared,
            link,
            reports,
            status,
        };
        let next = async |mut open: OpenLink| Some((open.next().await?, open));
        stream::unfold(open, next).boxed()
    }

    fn view_update(&self, known: u64) -> ViewUpdate {
        let view = Arc::clone(&self.0.views.borrow());
        self.0.changes.lock().update(known, view)
    }
}

/// The link of one edge node, which is marked as closed when this is dropped.
struct OpenLink {
    shared: Arc<Shared>,
    link: EdgeLink,
    reports: BoxStream<'static, EdgeReport>,
    status: watch::Receiver<StorageStatus>,
}

impl OpenLink {
    /// Returns the next message for the edge node, or `None` once the link has ended.
    async fn next(&mut self) -> Option<StorageReport> {
        tokio::select! { biased;
            Ok(()) = self.status.changed() => {
                Some(StorageReport::Status(self.status.borrow_and_update().clone()))
            }
            report = self.reports.next() => {
                let clock = self.shared.deps.clock();
                let drain = self.shared.edges.lock().report(self.link, report?, clock.now())?;
                Some(StorageReport::Heartbeat { wall_ms: clock.wall_ms(), drain })
            }
        }
    }
}

impl Drop for OpenLink {
    fn drop(&mut self) {
        self.shared.edges.lock().close(self.link);
    }
}

/// Keeps the status for edge nodes current, and forgets those that stay away.
pub(crate) async fn publish_status(handle: ClusterHandle) {
    let shared = handle.shared();
    let (mut views, mut replicas) = (handle.view(), shared.deps.replicas.clone());
    loop {
        let has_joined = *shared.registration.borrow() == Registration::Done;
        let is_current = has_joined && handle.has_leader_contact();
        let leads = {
            let replicas = replicas.borrow_and_update();
            let led = replicas.iter().filter(|replica| replica.leads);
            led.map(|replica| (replica.shard, replica.term)).collect()
        };
        let view = views.borrow_and_update().version;
        let reach = shared.deps.reach.borrow().clone();
        let status = StorageStatus {
            view,
            metadata_leader: handle.leader().filter(|_| is_current),
            leads,
            reach,
            version: shared.config.version.clone(),
            access: (shared.deps.access)(),
            key_digests: shared.deps.key_digests.current(),
            is_closed: shared.config.is_closed,
        };
        publish_if_changed(&shared.edge_status, status);
        shared
            .edges
            .lock()
            .tick(is_current, shared.deps.clock().now());
        // The replicas are reported several times a second, so no timer is needed.
        tokio::select! { biased;
            Ok(()) = views.changed() => {}
            Ok(()) = replicas.changed() => {}
            else => return,
        }
    }
}

impl ClusterHandle {
    /// Lists the edge nodes that are connected to this node, or were a moment ago.
    #[must_use]
    pub fn edge_nodes(&self) -> Vec<EdgeStatus> {
        let shared = self.shared();
        shared.edges.lock().list(shared.deps.clock().now())
    }

    /// Returns the number of connected edge nodes, and how many links were refused so far.
    #[must_use]
    pub fn edge_node_counts(&self) -> (usize, u64) {
        let shared = self.shared();
        let alive = shared.edges.lock().alive(shared.deps.clock().now());
        (alive, shared.edges_refused.get())
    }

    /// Returns the edge nodes that may have presence members.
    #[must_use]
    pub fn edge_nodes_with_members(&self) -> BTreeSet<NodeId> {
        let shared = self.shared();
        let now = shared.deps.clock().now();
        shared.edges.lock().may_have_members(now)
    }

    /// Asks an edge node to move its clients to other nodes.
    pub fn drain_edge_node(&self, node: NodeId) {
        self.shared().edges.lock().drain(node);
    }
}
