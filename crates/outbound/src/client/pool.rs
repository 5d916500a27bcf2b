//! Keeps the connections of each origin for reuse, and closes those that are idle or old.

use std::collections::BTreeMap;
use std::sync::{Arc, Once, Weak};
use std::time::Duration;

use fanfare_host::{Alpn, Clock};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::connection::{Connection, Resources};
use super::dialer::Dialer;
use super::{Error, Network, Target};

const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// The number of HTTP/1.1 connections that are opened to one origin at a time.
const HTTP1_DIALS: usize = 32;
/// How long connections serve only one request each, after the first reuse of one has failed.
const NO_REUSE: Duration = Duration::from_secs(60);

pub(super) struct Pool {
    pub(super) dialer: Dialer,
    origins: Mutex<BTreeMap<String, Arc<Origin>>>,
    /// Starts the task that closes idle connections, which an unused pool does not need.
    sweeper: Once,
}

struct Origin {
    /// Idle HTTP/1.1 connections and all healthy HTTP/2 connections, with their expiry.
    connections: Mutex<Vec<(Connection, Duration)>>,
    /// Has one permit while HTTP/2 is possible, since one connection may serve all that wait.
    dials: Semaphore,
    uses_http1: Once,
    reuse: Mutex<Reuse>,
}

/// Whether an origin serves a second request on an HTTP/1.1 connection. Some servers close it after
/// each response without `Connection: close`, which would fail every other request of a backlog.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reuse {
    Unknown,
    Works,
    FailsUntil(Duration),
}

/// The use of a connection for one request. Unless it is released, the connection gets no more
/// requests, because a failure or a timeout may mean that it is dead.
pub(super) struct Lease<'a> {
    pub(super) connection: Connection,
    pub(super) is_reused: bool,
    clock: &'a dyn Clock,
    eviction: Eviction,
}

/// Removes a shared connection from its origin when it is dropped.
struct Eviction {
    origin: Arc<Origin>,
    shared: Option<Weak<Resources>>,
}

impl Pool {
    pub(super) fn new(dialer: Dialer) -> Self {
        Self {
            dialer,
            origins: Mutex::default(),
            sweeper: Once::new(),
        }
    }

    pub(super) async fn lease(self: &Arc<Self>, target: &Target) -> Result<Lease<'_>, Error> {
        let (origin, clock) = (self.origin(target), &*self.dialer.network.clock);
        let lease = |connection: Connection, is_reused| Lease {
            eviction: Eviction {
                origin: Arc::clone(&origin),
                shared: connection.is_http2().then(|| connection.identity()),
            },
            connection,
            is_reused,
            clock,
        };
        if let Some(connection) = origin.take(clock.now()) {
            return Ok(lease(connection, true));
        }
        let _dialing = origin.dials.acquire().await;
        if let Some(connection) = origin.take(clock.now()) {
            return Ok(lease(connection, true));
        }
        // The handshakes have large futures, and most requests do not need them.
        let connection = Box::pin(Connection::open(&self.dialer, target)).await?;
        match connection.share() {
            Some(shared) => origin.keep(shared, clock.now()),
            None => origin.allow_concurrent_dials(),
        }
        Ok(lease(connection, false))
    }

    fn origin(self: &Arc<Self>, target: &Target) -> Arc<Origin> {
        let mut origins = self.origins.lock();
        if let Some(origin) = origins.get(&target.origin) {
            return Arc::clone(origin);
        }
        self.sweeper.call_once(|| {
            let Network {
                clock, tasks, stop, ..
            } = &*self.dialer.network;
            let sweeping = sweep(Arc::downgrade(self), Arc::clone(clock));
            tasks.spawn(stop.clone().run_until_cancelled_owned(sweeping));
        });
        let origin = Arc::new(Origin {
            connections: Mutex::default(),
            dials: Semaphore::new(1),
            uses_http1: Once::new(),
            reuse: Mutex::new(Reuse::Unknown),
        });
        if self.dialer.options.alpn == Alpn::Http1 {
            origin.allow_concurrent_dials();
        }
        origins.insert(target.origin.clone(), Arc::clone(&origin));
        origin
    }
}

async fn sweep(pool: Weak<Pool>, clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(SWEEP_INTERVAL).await;
        let (Some(pool), now) = (pool.upgrade(), clock.now()) else {
            return;
        };
        pool.origins.lock().retain(|_, origin| {
            let mut connections = origin.connections.lock();
            connections.retain(|(_, expiry)| now < *expiry);
            !connections.is_empty() || Arc::strong_count(origin) > 1 || !origin.allows_reuse(now)
        });
    }
}

impl Origin {
    /// Prefers the newest connection, so that the others expire after a burst.
    fn take(&self, now: Duration) -> Option<Connection> {
        let mut connections = self.connections.lock();
        connections.retain(|(_, expiry)| now < *expiry);
        let at = connections.iter().rposition(|(one, _)| one.has_room())?;
        let (connection, expiry) = &mut connections[at];
        let Some(shared) = connection.share() else {
            return Some(connections.remove(at).0);
        };
        *expiry = shared.expiry(now);
        Some(shared)
    }

    fn keep(&self, connection: Connection, now: Duration) {
        let expiry = connection.expiry(now);
        self.connections.lock().push((connection, expiry));
    }

    fn allows_reuse(&self, now: Duration) -> bool {
        !matches!(*self.reuse.lock(), Reuse::FailsUntil(end) if now < end)
    }

    fn allow_concurrent_dials(&self) {
        self.uses_http1
            .call_once(|| self.dials.add_permits(HTTP1_DIALS - 1));
    }
}

impl Lease<'_> {
    /// Makes the connection available again, after a complete response.
    pub(super) async fn release(mut self) {
        if self.connection.ready().await && self.eviction.shared.take().is_none() {
            let (origin, now) = (&self.eviction.origin, self.clock.now());
            if self.is_reused {
                *origin.reuse.lock() = Reuse::Works;
            }
            if origin.allows_reuse(now) {
                origin.keep(self.connection, now);
            }
        }
    }

    /// Gives an HTTP/2 connection no more requests. Those in flight finish.
    pub(super) fn stop_sharing(&self) {
        self.eviction.evict();
    }

    /// Records that the request got no response.
    pub(super) fn note_failure(&self) {
        let mut reuse = self.eviction.origin.reuse.lock();
        if self.is_reused && !self.connection.is_http2() && *reuse != Reuse::Works {
            *reuse = Reuse::FailsUntil(self.clock.now() + NO_REUSE);
        }
    }
}

impl Drop for Eviction {
    fn drop(&mut self) {
        self.evict();
    }
}

impl Eviction {
    fn evict(&self) {
        if let Some(shared) = &self.shared {
            let mut connections = self.origin.connections.lock();
            connections.retain(|(one, _)| !one.identity().ptr_eq(shared));
        }
    }
}
