//! Notices that a connection has failed. A channel hides that from its users, but it dials again.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_host::{Clock as _, Connector, RealClock, Stream};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

/// The connector of one lane, which records every attempt after the first.
pub(crate) struct Redials {
    connector: Arc<dyn Connector>,
    clock: RealClock,
    has_dialed: AtomicBool,
    last: Mutex<Option<Duration>>,
}

impl Redials {
    pub(super) fn new(connector: Arc<dyn Connector>) -> Self {
        Self {
            connector,
            clock: RealClock::new(),
            has_dialed: AtomicBool::new(false),
            last: Mutex::default(),
        }
    }

    /// Returns whether the lane has had to dial again within the last `period`.
    pub(super) fn any_within(&self, period: Duration) -> bool {
        let last = *self.last.lock();
        last.is_some_and(|at| self.clock.now() < at + period)
    }
}

impl Connector for Redials {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        if self.has_dialed.swap(true, Ordering::Relaxed) {
            *self.last.lock() = Some(self.clock.now());
        }
        self.connector.connect(address)
    }
}
