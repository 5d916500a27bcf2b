//! An edge whose cluster is a fake: how a story opens and ends, and how long its readers may wait.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::view::View;
use fanfare_host::{Clock, RealClock, SeededRng, Tasks};
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::FakeCluster;
use crate::Edge;
use crate::config::{EdgeConfig, EdgeDeps};
use crate::session::registry::Sessions;
use crate::testing::{NODES, view};

/// A clock whose wall time follows tokio's paused time, so that tokens expire without waiting.
struct PausedClock {
    inner: RealClock,
    origin_ms: u64,
}

impl PausedClock {
    fn new() -> Self {
        let inner = RealClock::new();
        let origin_ms = inner.wall_ms();
        Self { inner, origin_ms }
    }
}

impl Clock for PausedClock {
    fn now(&self) -> Duration {
        self.inner.now()
    }

    fn wall_ms(&self) -> u64 {
        self.origin_ms + u64::try_from(self.now().as_millis()).unwrap()
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        self.inner.sleep_until(at)
    }
}

/// An edge of a fake cluster, and what it was built with.
pub struct Fixture {
    pub cluster: FakeCluster,
    pub edge: Edge,
    pub deps: EdgeDeps,
    pub view: watch::Sender<Arc<View>>,
}

impl Fixture {
    /// An edge of node 1 in a cluster led by node 1.
    pub async fn open(config: EdgeConfig) -> Self {
        let cluster = FakeCluster::new();
        let (view, receiver) = watch::channel(Arc::new(view()));
        let deps = EdgeDeps {
            clock: Arc::new(PausedClock::new()),
            rng: Arc::new(SeededRng::new(7)),
            node: NODES[0],
            view: receiver,
            peers: Arc::new(cluster.clone()),
            tracker: Tasks::default(),
            stop: CancellationToken::new(),
            backlog: Arc::default(),
            pressure: Arc::default(),
            metrics: Arc::default(),
        };
        let edge = Edge::build(config, deps.clone()).await.unwrap();
        Self {
            cluster,
            edge,
            deps,
            view,
        }
    }

    /// Returns the number of subscriptions that read a topic's relay.
    pub fn readers(&self, topic: &str) -> usize {
        self.sessions().relays().readers(topic)
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.edge.sessions
    }

    /// Waits for something, and says what it was if it does not come.
    pub async fn until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        for _ in 0..15_000 {
            if holds() {
                return;
            }
            self.deps.clock.sleep(Duration::from_millis(10)).await;
        }
        panic!("never came: {what}");
    }

    /// The end of a test: nothing may be left but what lingers on purpose.
    pub async fn close(self) {
        let sessions = self.sessions().clone();
        self.until("no session is left", || sessions.count() == 0)
            .await;
        self.until("no relay is left", || sessions.relays().count() == 0)
            .await;
        self.until("no attachment is left", || {
            sessions.relays().attachments() == 0 && self.cluster.attachments() == 0
        })
        .await;
        self.deps.stop.cancel();
        self.deps.tracker.close();
        let ended = tokio::time::timeout(Duration::from_secs(60), self.deps.tracker.wait()).await;
        assert!(ended.is_ok(), "{} tasks are left", self.deps.tracker.len());
    }
}
