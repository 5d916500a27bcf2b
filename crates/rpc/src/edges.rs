//! The calls of an edge node to a storage node, in core types. `cluster` implements both ends.

use fanfare_core::edge_nodes::{EdgeNode, EdgeReport, StorageStatus, ViewUpdate};
use futures_util::stream::BoxStream;

/// Marks a call whose connection presented the certificate that edge nodes share.
#[derive(Clone, Copy, Debug)]
pub struct SharedCertificate;

/// A storage node, as its edge nodes use it.
pub trait EdgeHost: Send + Sync + 'static {
    /// Opens the link of an edge node. It lasts until `reports` ends or the result is dropped.
    fn link(
        &self,
        node: EdgeNode,
        first: EdgeReport,
        reports: BoxStream<'static, EdgeReport>,
    ) -> BoxStream<'static, StorageReport>;

    /// Returns what brings version `known` of the view up to date.
    fn view_update(&self, known: u64) -> ViewUpdate;
}

/// A message from a storage node to an edge node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorageReport {
    /// Why the edge node is not accepted. This ends the link.
    Refused(String),
    /// The response to the first report. It is sent again after each change.
    Status(StorageStatus),
    /// The response to each later report.
    Heartbeat { wall_ms: u64, drain: bool },
}
