//! Holds the requests that arrive shortly before a starting node serves, so that they do not fail.
//!
//! Most starts take a moment. A start that takes longer may take hours, for example without a
//! majority, so such a node refuses at once and its clients go to other nodes.

use std::sync::Arc;
use std::time::Duration;

use fanfare_gateway::config::{EarlyRequest, Hold};
use fanfare_host::Clock;
use futures_util::future::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::base::NodeContext;
use crate::health::Health;

/// The longest time that one request is held. It is well below the timeouts of the libraries.
const MAX_HOLD: Duration = Duration::from_secs(2);
/// How long requests are held after the ports have opened, and again after the log has been read.
/// A node that has a majority needs far less time to be admitted.
const PERIOD: Duration = Duration::from_secs(5);
/// The number of sessions that are held, and also that of other requests. The limits are separate,
/// so that subscribers who reconnect leave room for publishes.
pub(super) const MAX_HELD: usize = 1_024;

/// The held requests of both public ports. Clones share their state.
#[derive(Clone)]
pub(crate) struct HeldRequests {
    clock: Arc<dyn Clock>,
    health: Health,
    sessions: Arc<Semaphore>,
    others: Arc<Semaphore>,
    period_end: Arc<Mutex<Duration>>,
    /// Cancelled once the node serves, or begins to stop.
    released: CancellationToken,
}

impl HeldRequests {
    pub(super) fn new(node: &NodeContext) -> Self {
        Self {
            clock: Arc::clone(&node.clock),
            health: node.health.clone(),
            sessions: Arc::new(Semaphore::new(MAX_HELD)),
            others: Arc::new(Semaphore::new(MAX_HELD)),
            period_end: Arc::new(Mutex::new(node.clock.now() + PERIOD)),
            released: node.leave.child_token(),
        }
    }

    /// Holds requests for another period, because the node has read its log and should serve soon.
    pub(super) fn begin_period(&self) {
        *self.period_end.lock() = self.clock.now() + PERIOD;
    }

    /// Lets all requests continue, and holds no more.
    pub(super) fn release(&self) {
        self.released.cancel();
    }

    /// Returns the wait of a request, or `None` if the request is not held.
    pub(super) fn hold(&self, request: EarlyRequest) -> Option<Hold> {
        let began = self.clock.now();
        // Half of the timeout remains for serving the request, or for trying another node.
        let longest = (request.timeout).map_or(MAX_HOLD, |timeout| MAX_HOLD.min(timeout / 2));
        let end = (began + longest).min(*self.period_end.lock());
        if end <= began || self.health.no_cluster().is_some() {
            return None;
        }
        let places = match request.opens_session {
            true => &self.sessions,
            false => &self.others,
        };
        let place = Arc::clone(places).try_acquire_owned().ok()?;
        let (clock, released) = (Arc::clone(&self.clock), self.released.clone());
        let wait = async move {
            released.run_until_cancelled(clock.sleep_until(end)).await;
            drop(place);
            clock.now().saturating_sub(began)
        };
        Some(wait.boxed())
    }
}
