//! The changing list of nodes that clients use, with the selection logic of a load balancer.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use fanfare_client::Endpoints;
use parking_lot::RwLock;
use rand::seq::IteratorRandom as _;

/// The addresses of a node, as `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub edge: String,
    pub grpc: String,
}

impl Node {
    /// Returns the addresses for the client library. `scheme` is that of the edge.
    pub fn endpoints(&self, scheme: &str) -> Endpoints {
        let edge = format!("{scheme}://{}", self.edge);
        let grpc = format!("http://{}", self.grpc);
        Endpoints::read(&[edge], &[grpc]).expect("a node has valid addresses")
    }
}

/// Returns the cleartext addresses of these nodes for the client library.
pub fn endpoints<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Endpoints {
    let mut all = Endpoints::default();
    for node in nodes {
        let Endpoints { edges, grpc } = node.endpoints("http");
        all.edges.extend(edges);
        all.grpc.extend(grpc);
    }
    all
}

/// The nodes of the cluster. Clones share the list.
#[derive(Clone, Debug)]
pub struct Balancer {
    backends: Arc<RwLock<Vec<Backend>>>,
    round_robin: bool,
}

#[derive(Clone, Debug)]
struct Backend {
    node: Node,
    sessions: Arc<AtomicUsize>,
}

impl Backend {
    fn new(node: Node) -> Self {
        let sessions = Arc::default();
        Self { node, sessions }
    }
}

/// A session on a node, which is counted until this is dropped.
pub struct Lease {
    pub node: Node,
    sessions: Arc<AtomicUsize>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.sessions.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Balancer {
    /// Creates a balancer that picks two nodes at random and uses the one with fewer sessions, as
    /// in the proxy configurations in deploy/.
    pub fn new(nodes: &[Node]) -> Self {
        let backends = nodes.iter().cloned().map(Backend::new);
        Self {
            backends: Arc::new(RwLock::new(backends.collect())),
            round_robin: false,
        }
    }

    /// Creates a balancer that sends each client to all nodes in turn.
    pub fn round_robin(nodes: &[Node]) -> Self {
        Self {
            round_robin: true,
            ..Self::new(nodes)
        }
    }

    /// Returns the `n`-th node, wrapping around, or `None` if the list is empty.
    pub fn at(&self, n: usize) -> Option<Node> {
        let backends = self.backends.read();
        let backend = backends.get(n % backends.len().max(1));
        backend.map(|backend| backend.node.clone())
    }

    /// Chooses the next node for a client that was on `last`. It is another one, if there is any.
    pub fn lease(&self, last: &Node) -> Option<Lease> {
        let backends = self.backends.read();
        let chosen = if self.round_robin {
            backends.iter().skip_while(|one| one.node != *last).nth(1)
        } else {
            let others = backends.iter().filter(|one| one.node != *last);
            let two = others.sample(&mut rand::rng(), 2).into_iter();
            two.min_by_key(|one| one.sessions.load(Ordering::Relaxed))
        };
        let Backend { node, sessions } = chosen.or(backends.first())?.clone();
        sessions.fetch_add(1, Ordering::Relaxed);
        Some(Lease { node, sessions })
    }

    /// Returns all nodes.
    pub fn all(&self) -> Vec<Node> {
        let backends = self.backends.read();
        backends.iter().map(|one| one.node.clone()).collect()
    }

    /// Adds a node to the list.
    pub fn open(&self, node: Node) {
        let mut backends = self.backends.write();
        if backends.iter().all(|known| known.node != node) {
            backends.push(Backend::new(node));
        }
    }

    /// Removes a node from the list. Its existing sessions continue.
    pub fn close(&self, node: &Node) {
        self.backends.write().retain(|known| known.node != *node);
    }
}
