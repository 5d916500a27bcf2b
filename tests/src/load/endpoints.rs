//! The changing list of endpoints that clients use, with the selection logic of a load balancer.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::RwLock;
use rand::seq::IteratorRandom as _;

use crate::wire::session::Node;

/// Where the nodes of the cluster are reached, shared by all clients of a run.
#[derive(Clone, Debug)]
pub struct Endpoints(Arc<RwLock<Vec<Endpoint>>>);

#[derive(Clone, Debug)]
struct Endpoint {
    node: Node,
    sessions: Arc<AtomicUsize>,
}

impl Endpoint {
    fn new(node: Node) -> Self {
        let sessions = Arc::default();
        Self { node, sessions }
    }
}

/// A subscriber's session on a node, which is counted until this is dropped.
pub(crate) struct Stay {
    pub(crate) node: Node,
    sessions: Arc<AtomicUsize>,
}

impl Drop for Stay {
    fn drop(&mut self) {
        self.sessions.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Endpoints {
    /// The endpoints of these nodes.
    pub fn new(nodes: &[Node]) -> Self {
        let endpoints = nodes.iter().cloned().map(Endpoint::new);
        Self(Arc::new(RwLock::new(endpoints.collect())))
    }

    /// Returns the `n`-th endpoint, wrapping around, or `None` if the list is empty.
    pub fn at(&self, n: usize) -> Option<Node> {
        let endpoints = self.0.read();
        let endpoint = endpoints.get(n % endpoints.len().max(1));
        endpoint.map(|endpoint| endpoint.node.clone())
    }

    /// Chooses the next node for a subscriber that was on `last`: the one of two other nodes that
    /// has fewer sessions, as in the proxy configurations in deploy/.
    pub(crate) fn stay(&self, last: &Node) -> Option<Stay> {
        let endpoints = self.0.read();
        let others = endpoints.iter().filter(|other| other.node != *last);
        let two = others.sample(&mut rand::rng(), 2);
        let fewest = two
            .into_iter()
            .min_by_key(|other| other.sessions.load(Ordering::Relaxed));
        let Endpoint { node, sessions } = fewest.or(endpoints.first())?.clone();
        sessions.fetch_add(1, Ordering::Relaxed);
        Some(Stay { node, sessions })
    }

    /// All endpoints.
    pub fn all(&self) -> Vec<Node> {
        let endpoints = self.0.read();
        endpoints.iter().map(|e| e.node.clone()).collect()
    }

    /// Adds a node to the list.
    pub fn open(&self, node: Node) {
        let mut endpoints = self.0.write();
        if endpoints.iter().all(|known| known.node != node) {
            endpoints.push(Endpoint::new(node));
        }
    }

    /// Removes a node from the list. Its existing sessions continue.
    pub fn close(&self, node: &Node) {
        let mut endpoints = self.0.write();
        endpoints.retain(|known| known.node != *node);
    }
}
