//! A running node, and startup progress.

use std::sync::{Arc, OnceLock};

use fanfare_broker::Broker;
use fanfare_cluster::ClusterHandle;
use fanfare_edge::Edge;
use fanfare_rpc::server;

/// The parts of a node that has joined its cluster.
pub(crate) struct RunningNode {
    pub(crate) handle: ClusterHandle,
    pub(crate) broker: Arc<Broker>,
    pub(crate) edge: Arc<Edge>,
    pub(crate) grpc: server::Health,
}

/// The parts that startup has created so far, in order. A shutdown during startup stops these.
#[derive(Default)]
pub(crate) struct StartedParts {
    pub(crate) handle: OnceLock<ClusterHandle>,
    pub(crate) broker: OnceLock<Arc<Broker>>,
    pub(crate) edge: OnceLock<Arc<Edge>>,
}
