//! The pool of connections to other nodes, keyed by node, generation and address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_core::id::NodeId;
use fanfare_core::view::{NodeState, View};
use fanfare_host::{Connector, Tasks};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::identity::Local;
use crate::peer::{Peer, Peers};

use super::channel::{ClientSettings, Dialer};
use super::failed_dials::FailedDials;
use super::generations::{At, Generations};
use super::lane::Lane;
use super::remote::{Connections, Remote};

/// The maximum number of addresses with a membership connection. Beyond it, the first is evicted.
const MAX_DIALED: usize = 512;
/// The maximum number of connected nodes. Beyond it, the first is evicted.
const MAX_NODES: usize = 1_024;
/// The maximum number of generations and addresses connected per node. The view and Raft's routes
/// may disagree for a while.
const MAX_GENERATIONS: usize = 2;

/// Connections to other nodes. Newer connections to a node evict its least recently used ones.
/// Clones share the same pool.
#[derive(Clone)]
pub struct PeerClients {
    inner: Arc<Inner>,
}

struct Inner {
    own: Arc<dyn Peer>,
    local: Local,
    dialer: Dialer,
    dials: Arc<FailedDials>,
    generations: Generations,
    /// The connections to each node, with the most recently used last.
    nodes: Mutex<BTreeMap<NodeId, Vec<(At, Remote)>>>,
    addresses: Mutex<BTreeMap<String, Lane>>,
    /// Set once no more connections may be opened.
    closed: AtomicBool,
}

impl PeerClients {
    /// Creates a pool. `own` is this node's broker, which is called without gRPC.
    ///
    /// The connections' tasks run on `tasks`. After [`close`](Self::close), they end with the last
    /// call or link that uses them.
    pub fn new(
        own: Arc<dyn Peer>,
        local: Local,
        connector: Arc<dyn Connector>,
        tasks: impl Into<Tasks>,
        settings: ClientSettings,
    ) -> Self {
        let dials = Arc::new(FailedDials::new(connector));
        let inner = Inner {
            own,
            local,
            dialer: Dialer {
                connector: dials.clone(),
                tasks: tasks.into(),
                settings,
            },
            dials,
            generations: Generations::default(),
            nodes: Mutex::default(),
            addresses: Mutex::default(),
            closed: AtomicBool::new(false),
        };
        Self {
            inner: Arc::new(inner),
        }
    }

    /// Returns the node's address and its latest generation, from the view or as the node itself
    /// has reported it. Returns `None` if the node is unknown or gone.
    pub fn at(&self, node: NodeId) -> Option<At> {
        let view = self.inner.local.view.borrow();
        let row = view.nodes.get(&node)?;
        (row.state != NodeState::Gone).then(|| At {
            node,
            generation: self.inner.generations.latest(node, row.generation),
            address: row.addresses.peer.clone(),
        })
    }

    /// Drops all connections and opens no more. Open calls and links continue, and new ones fail.
    pub fn close(&self) {
        // Take each lock, so that a connection that is being added concurrently is dropped too.
        let mut nodes = self.inner.nodes.lock();
        self.inner.closed.store(true, Ordering::Release);
        nodes.clear();
        drop(nodes);
        self.inner.addresses.lock().clear();
    }

    /// Drops the connections for membership calls, which an edge node rarely needs. Later calls
    /// connect again.
    pub fn close_member_connections(&self) {
        self.inner.addresses.lock().clear();
    }

    /// Drops the connections for all other calls. Later calls connect again.
    pub fn close_node_connections(&self) {
        self.inner.nodes.lock().clear();
    }

    fn is_closed(&self) -> bool {
        self.inner.closed.load(Ordering::Acquire)
    }

    /// Returns the spawner for calls and links. Their users notice if such a task ends.
    pub(super) fn calls(&self) -> Tasks {
        self.inner.dialer.tasks.without_panic_handler()
    }

    pub(super) fn view(&self) -> &watch::Receiver<Arc<View>> {
        &self.inner.local.view
    }

    pub(super) fn dialer(&self) -> &Dialer {
        &self.inner.dialer
    }

    /// Returns true if the last attempt to connect to `address` has failed.
    pub(super) fn has_failed_to_dial(&self, address: &str) -> bool {
        self.inner.dials.has_failed(address)
    }

    /// Returns the connections to that generation of the node, or `None` if the address is not
    /// `HOST:PORT`.
    pub(super) fn remote_at(&self, at: &At) -> Option<Remote> {
        let Inner {
            local,
            dialer,
            generations,
            nodes,
            ..
        } = &*self.inner;
        let mut nodes = nodes.lock();
        if self.is_closed() {
            return None;
        }
        if nodes.len() >= MAX_NODES && !nodes.contains_key(&at.node) {
            nodes.pop_first();
        }
        let known = nodes.entry(at.node).or_default();
        let used = match known.iter().position(|(key, _)| key == at) {
            Some(place) => known.remove(place),
            None => {
                let remote = Remote::new(Connections {
                    node: at.node,
                    generation: at.generation,
                    lanes: dialer.lanes(&at.address)?,
                    local: local.clone(),
                    dialer: dialer.clone(),
                    generations: generations.clone(),
                });
                (at.clone(), remote)
            }
        };
        let remote = used.1.clone();
        known.push(used);
        if known.len() > MAX_GENERATIONS {
            known.remove(0);
        }
        Some(remote)
    }

    /// Returns the connection for membership calls to `address`, or `None` if that is not
    /// `HOST:PORT`.
    pub(super) fn to_members(&self, address: &str) -> Option<Lane> {
        let addresses = &self.inner.addresses;
        let mut known = addresses.lock();
        if self.is_closed() {
            return None;
        }
        if let Some(lane) = known.get(address) {
            return Some(lane.clone());
        }
        let lane = self.inner.dialer.lane(address)?;
        if known.len() >= MAX_DIALED {
            known.pop_first();
        }
        known.insert(address.to_owned(), lane.clone());
        Some(lane)
    }
}

impl Peers for PeerClients {
    fn peer(&self, node: NodeId) -> Option<Arc<dyn Peer>> {
        let own = self.inner.local.identity.borrow().map(|own| own.node);
        if own == Some(node) {
            return Some(self.inner.own.clone());
        }
        let remote = self.remote_at(&self.at(node)?)?;
        Some(Arc::new(remote))
    }
}
