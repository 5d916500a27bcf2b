//! A test clock whose wall time can be set back.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_host::{Clock, RealClock};
use futures_util::future::BoxFuture;

/// A real clock whose wall time can be set back with [`turn_back`](Self::turn_back). Clones share
/// the same offset.
#[derive(Clone)]
pub(crate) struct TestClock {
    real: RealClock,
    lags_ms: Arc<AtomicU64>,
}

impl TestClock {
    pub(crate) fn new() -> Self {
        Self {
            real: RealClock::new(),
            lags_ms: Arc::default(),
        }
    }

    /// Sets the wall clock back.
    pub(crate) fn turn_back(&self, by: Duration) {
        let by = u64::try_from(by.as_millis()).unwrap();
        self.lags_ms.fetch_add(by, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Duration {
        self.real.now()
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms() - self.lags_ms.load(Ordering::SeqCst)
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        self.real.sleep_until(at)
    }
}
