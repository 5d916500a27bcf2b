//! Edge nodes, which serve clients and store nothing (ADR 17).
//!
//! They are not in the view. Each keeps a link to every storage node, and both ends hold only soft
//! state: a [`Registry`] at the storage node, and [`StorageLinks`] at the edge node.

mod changes;
mod links;
mod registry;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

pub use changes::{RecentChanges, ViewUpdate};
pub use links::{Admission, LinkError, StorageLinks};
pub use registry::{EdgeLink, EdgeRefusal, Registry};

use crate::id::{NodeId, ShardId, Term};
use crate::readiness::Reach;
use crate::view::Addresses;

/// The interval between the reports of an edge node. The storage node responds to each.
pub const HEARTBEAT: Duration = Duration::from_secs(1);
/// Either end considers the other unreachable after this much silence.
pub const LINK_TIMEOUT: Duration = Duration::from_secs(3);

/// How one run of an edge node describes itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeNode {
    /// Chosen at random at each start.
    pub id: NodeId,
    pub name: String,
    /// The peer address is empty, because no node connects to an edge node.
    pub addresses: Addresses,
    /// The version of its binary.
    pub version: String,
    /// The highest feature level that its binary supports.
    pub level: u32,
}

/// The lifecycle of an edge node. It only moves forward.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EdgeState {
    /// It has had no clients yet.
    #[default]
    Joining,
    Serving,
    /// It is moving its clients to other nodes.
    Draining,
    /// It is about to exit.
    Stopped,
}

/// The periodic report of an edge node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EdgeReport {
    pub state: EdgeState,
    /// How far its wall clock is ahead of most storage nodes in milliseconds, if known.
    pub clock_ahead_ms: Option<i64>,
    /// The storage nodes that have not responded to it for [`LINK_TIMEOUT`].
    pub unreached: BTreeSet<NodeId>,
}

/// An edge node as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeStatus {
    pub node: EdgeNode,
    pub alive: bool,
    pub draining: bool,
    pub clock_ahead_ms: Option<i64>,
}

/// What a storage node tells its edge nodes about itself, whenever it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageStatus {
    /// The version of the view that it has applied.
    pub view: u64,
    /// The metadata leader. `None` unless the node reaches it and has caught up since its start, so
    /// that its view is current.
    pub metadata_leader: Option<NodeId>,
    /// The shards that it leads.
    pub leads: Vec<(ShardId, Term)>,
    /// What it can serve, or `None` while it is unready.
    pub reach: Option<Reach>,
    /// The version of its binary.
    pub version: String,
    /// A value that is equal on nodes of one release that admit the same clients.
    pub access: u32,
    /// A digest of the keys in each section of its configuration, such as `push`.
    pub key_digests: Vec<(String, u32)>,
    /// True if it runs without `insecure_open`. Earlier releases do not report that.
    pub is_closed: bool,
}
