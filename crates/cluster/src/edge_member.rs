//! The membership of an edge node. It finds the cluster through its seeds, keeps a link to every
//! storage node, and follows their view. `core::edge_nodes::StorageLinks` decides.

mod link;
mod requests;
mod seeds;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::edge_nodes::{
    Admission, EdgeNode, EdgeReport, EdgeState, EdgeStatus, LINK_TIMEOUT, LinkError, StorageLinks,
    StorageStatus,
};
use fanfare_core::id::NodeId;
use fanfare_core::view::View;
use fanfare_host::{Clock, LogThrottle, Rng};
use fanfare_rpc::client::PeerClients;
use fanfare_rpc::identity::Identity;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::alone::list;
use crate::key_digests::{KeyDigests, differs};

/// The longest pause before a node that could not join tries again: at first, and once it has waited
/// for longer than the earlier holder of its name needs to time out.
const JOIN_RETRY: Duration = Duration::from_millis(800);
const SLOW_JOIN_RETRY: Duration = Duration::from_secs(3);
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// How long a node waits to join before it logs why, and the interval at which it repeats that.
const WARN_AFTER: Duration = Duration::from_secs(2);
const WARN_INTERVAL: Duration = Duration::from_secs(30);

const IGNORES_OPEN: &str = "requires credentials although it has `insecure_open`, because a storage \
                            node requires them: restart it without that setting";

/// The configuration of an edge node's membership.
#[derive(Clone, Debug)]
pub struct EdgeSettings {
    /// The name of the cluster.
    pub cluster: String,
    pub node: EdgeNode,
    /// The peer addresses of some storage nodes.
    pub seeds: Vec<String>,
    /// Whether this node lets callers without a credential do everything.
    pub is_open: bool,
}

/// What an edge node provides to its membership.
pub struct EdgeDeps {
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub clients: PeerClients,
    /// The identity and the view that `clients` use, which the membership sets.
    pub identity: watch::Sender<Option<Identity>>,
    pub views: watch::Sender<Arc<View>>,
    /// Returns a hash of the client authentication settings.
    pub access: Arc<dyn Fn() -> u32 + Send + Sync>,
    pub key_digests: KeyDigests,
}

/// The reason why an edge node has to exit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EdgeError {
    #[error(
        "seed {seed} is a node of cluster `{found}`, and this one belongs to `{name}`: correct `seeds` or \
         `cluster`"
    )]
    OtherCluster {
        seed: String,
        found: String,
        name: String,
    },
    #[error(
        "all seeds now belong to a new cluster with the same name: start this node again to join it"
    )]
    ClusterReplaced,
    #[error(
        "the cluster was started from cold copies, so what this node knows about it is outdated: start \
         this node again"
    )]
    ClusterRolledBack,
    #[error(
        "the cluster has feature level {level}, and this version only knows levels up to {known}: start a \
         newer version"
    )]
    BinaryTooOld { level: u32, known: u32 },
}

/// An edge node's handle to its cluster. Clones share the same state.
#[derive(Clone)]
pub struct EdgeMember(Arc<Inner>);

struct Inner {
    settings: EdgeSettings,
    deps: EdgeDeps,
    state: watch::Sender<EdgeState>,
    links: watch::Sender<StorageLinks>,
    /// Follows [`StorageLinks::requires_credentials`], which changes far less often than the links.
    closed: watch::Sender<bool>,
    /// Cancelled once an operator asks this node to drain.
    drain: CancellationToken,
    /// How many milliseconds each storage node's wall clock is ahead of this one's.
    ahead: Mutex<BTreeMap<NodeId, i64>>,
    /// When each storage node whose link is closed last responded, or was first tried.
    silent_since: Mutex<BTreeMap<NodeId, Duration>>,
    /// The reason why the node has not joined yet.
    waiting: Mutex<String>,
    started: Duration,
    warnings: LogThrottle,
}

impl EdgeMember {
    /// Creates the membership, which does nothing until it is [run](Self::run).
    #[must_use]
    pub fn new(settings: EdgeSettings, deps: EdgeDeps) -> Self {
        Self(Arc::new(Inner {
            started: deps.clock.now(),
            settings,
            deps,
            state: watch::Sender::default(),
            links: watch::Sender::default(),
            closed: watch::Sender::default(),
            drain: CancellationToken::new(),
            ahead: Mutex::default(),
            silent_since: Mutex::default(),
            waiting: Mutex::new("connecting to the storage nodes".to_owned()),
            warnings: LogThrottle::every(WARN_INTERVAL),
        }))
    }

    /// Joins the cluster and stays in it. Returns only if the node has to exit.
    pub fn run(&self) -> BoxFuture<'_, EdgeError> {
        let inner = &*self.0;
        Box::pin(async move {
            tokio::select! { biased;
                error = inner.level_exceeded() => error,
                error = inner.rolled_back() => error,
                error = inner.follow_seeds() => error,
                never = inner.follow_view() => match never {},
                never = inner.stay_linked() => match never {},
            }
        })
    }

    /// Waits until the node may serve clients.
    pub async fn joined(&self) {
        let mut state = self.0.state.subscribe();
        // The sender lives as long as `self`.
        drop(state.wait_for(|state| *state > EdgeState::Joining).await);
    }

    /// Waits until an operator asks this node to drain.
    pub async fn drain_requested(&self) {
        self.0.drain.cancelled().await;
    }

    /// Tells the storage nodes that this node is moving its clients away.
    pub fn announce_drain(&self) {
        self.0.advance(EdgeState::Serving, EdgeState::Draining);
    }

    /// Tells the storage nodes that this node exits, and waits until they have closed its links.
    pub async fn leave(&self) {
        if self.0.advance(EdgeState::Draining, EdgeState::Stopped) {
            let mut links = self.links();
            drop(links.wait_for(|links| links.open().next().is_none()).await);
        }
    }

    /// Returns this node's ID, which it has only until it exits.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.0.settings.node.id
    }

    /// Returns a channel with the latest view. Its version is 0 until there is one.
    #[must_use]
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.0.deps.views.subscribe()
    }

    /// Returns a channel with the state of the links to the storage nodes.
    #[must_use]
    pub fn links(&self) -> watch::Receiver<StorageLinks> {
        self.0.links.subscribe()
    }

    /// If this node is open, returns a channel that says whether it must require credentials anyway.
    #[must_use]
    pub fn cluster_closed(&self) -> Option<watch::Receiver<bool>> {
        self.0.settings.is_open.then(|| self.0.closed.subscribe())
    }

    /// Returns this node as operators see it.
    #[must_use]
    pub fn status(&self) -> EdgeStatus {
        let report = self.0.report();
        EdgeStatus {
            node: self.0.settings.node.clone(),
            alive: true,
            draining: report.state > EdgeState::Serving,
            clock_ahead_ms: report.clock_ahead_ms,
        }
    }

    /// Returns the reason why the node has not joined yet.
    #[must_use]
    pub fn waits_for(&self) -> String {
        self.0.waiting.lock().clone()
    }

    /// Describes the storage nodes that this node cannot reach.
    #[must_use]
    pub fn unreachable(&self) -> Vec<String> {
        let view = self.0.view();
        let is_wanted = |error: &LinkError| matches!(error, LinkError::Unreachable(_));
        self.0.links.borrow().errors(&view, is_wanted)
    }

    /// Returns warnings for the operator, which can apply even if the node is ready.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        let is_wanted = |error: &LinkError| !matches!(error, LinkError::Unreachable(_));
        let view = self.0.view();
        let mut remarks = self.0.links.borrow().errors(&view, is_wanted);
        if self.0.settings.is_open && *self.0.closed.borrow() {
            remarks.push(IGNORES_OPEN.to_owned());
        }
        remarks.extend(self.0.access_warning());
        remarks.extend(self.0.deps.key_digests.warnings(|own| {
            self.0
                .names_of_same_release(|status| differs(own, &status.key_digests))
        }));
        remarks
    }
}

impl Inner {
    /// Returns a warning if a storage node has other authentication settings than this node.
    fn access_warning(&self) -> Option<String> {
        let own = (self.deps.access)();
        let names = self.names_of_same_release(|status| status.access != own)?;
        Some(crate::access::differs_from(&names))
    }

    fn names_of_same_release(&self, matches: impl Fn(&StorageStatus) -> bool) -> Option<String> {
        let view = self.view();
        let links = self.links.borrow();
        // The hash of another release may cover different settings.
        let differing = links
            .open()
            .filter(|(_, status)| status.version == self.settings.node.version && matches(status));
        let rows = differing.filter_map(|(node, _)| view.nodes.get(&node));
        let names: Vec<&str> = rows.map(|row| row.name.as_str()).collect();
        (!names.is_empty()).then(|| list(&names))
    }

    fn view(&self) -> Arc<View> {
        Arc::clone(&self.deps.views.borrow())
    }

    /// Publishes `view` unless a later one is known. Returns true if it did.
    fn adopt(&self, view: Arc<View>) -> bool {
        self.deps.views.send_if_modified(|known| {
            let is_own = !known.is_bootstrapped() || known.cluster == view.cluster;
            let is_later = is_own && view.version > known.version;
            if is_later {
                *known = view;
            }
            is_later
        })
    }

    /// Changes the state if it is `from`. Returns true if it did.
    fn advance(&self, from: EdgeState, to: EdgeState) -> bool {
        self.state.send_if_modified(|state| {
            let applies = *state == from;
            if applies {
                *state = to;
            }
            applies
        })
    }

    fn report(&self) -> EdgeReport {
        let mut ahead: Vec<i64> = self.ahead.lock().values().copied().collect();
        ahead.sort_unstable();
        let median = ahead.get(ahead.len() / 2);
        let (now, silent) = (self.deps.clock.now(), self.silent_since.lock().clone());
        let unreached = silent
            .into_iter()
            .filter(|(_, since)| now >= *since + LINK_TIMEOUT);
        EdgeReport {
            unreached: unreached.map(|(node, _)| node).collect(),
            state: *self.state.borrow(),
            clock_ahead_ms: median.map(|ahead| ahead.saturating_neg()),
        }
    }

    /// Records why the node has not joined yet, and logs it from time to time.
    fn wait_because(&self, why: String) {
        let now = self.deps.clock.now();
        if now.saturating_sub(self.started) >= WARN_AFTER && self.warnings.is_due(now) {
            tracing::warn!("this edge node has not joined yet, and keeps trying: {why}");
        }
        *self.waiting.lock() = why;
    }

    /// Waits before another attempt to join. The time is random, so that two nodes that compete for
    /// a name or a place do not keep refusing each other.
    async fn pause_joining(&self) {
        let longest = match self.deps.clock.now().saturating_sub(self.started) < SLOW_AFTER {
            true => JOIN_RETRY,
            false => SLOW_JOIN_RETRY,
        };
        let percent = u32::try_from(50 + self.deps.rng.below(50)).unwrap_or(100);
        let pause = longest / 100 * percent;
        self.deps.clock.sleep(pause).await;
    }

    /// Completes once the cluster has a feature level that this binary does not support.
    async fn level_exceeded(&self) -> EdgeError {
        let (mut views, known) = (self.deps.views.subscribe(), self.settings.node.level);
        drop(views.wait_for(|view| view.level > known).await);
        let level = self.view().level;
        EdgeError::BinaryTooOld { level, known }
    }

    /// Completes if a hold begins after the node has joined. The terms of its leaders and its cached
    /// messages are then those of the old cluster.
    async fn rolled_back(&self) -> EdgeError {
        let (mut state, mut views) = (self.state.subscribe(), self.deps.views.subscribe());
        drop(state.wait_for(|state| *state > EdgeState::Joining).await);
        let held_at = self.view().held_at;
        drop(views.wait_for(|view| view.held_at > held_at).await);
        EdgeError::ClusterRolledBack
    }

    /// Keeps the links open. Until the node has joined, it starts over whenever it is refused.
    async fn stay_linked(&self) -> std::convert::Infallible {
        let mut views = self.deps.views.subscribe();
        drop(views.wait_for(|view| view.is_bootstrapped()).await);
        loop {
            tokio::select! { biased;
                never = self.keep_links() => match never {},
                why = self.refusal() => self.wait_because(why),
            }
            self.links.send_replace(StorageLinks::default());
            // Many refused nodes would otherwise use up the descriptors of the storage nodes.
            self.deps.clients.close_node_connections();
            self.pause_joining().await;
        }
    }

    /// Lets the node serve once it is admitted. Completes only if it is refused instead.
    async fn refusal(&self) -> String {
        let (mut views, mut links) = (self.deps.views.subscribe(), self.links.subscribe());
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let admission = links.borrow_and_update().admission(&view);
            match admission {
                // An open edge node would let anybody into a cluster that requires credentials. Other
                // differences are normal while keys are rotated.
                Admission::Admitted => match self.access_warning() {
                    Some(warning) if self.settings.is_open => {
                        return format!("it has `insecure_open`, and {warning}");
                    }
                    Some(_) | None => break,
                },
                Admission::Refused(why) => return why,
                // The reason from the last attempt says more than that another one has begun.
                Admission::Connecting => {}
                Admission::Waiting(why) => self.wait_because(why),
            }
            tokio::select! { biased;
                _ = links.changed() => {}
                _ = views.changed() => {}
                () = self.deps.clock.sleep(WARN_AFTER) => {}
            }
        }
        self.advance(EdgeState::Joining, EdgeState::Serving);
        std::future::pending().await
    }
}
