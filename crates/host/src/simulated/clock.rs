//! A clock whose wall time follows Tokio's paused time.

use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::{Clock, RealClock};

/// Like [`RealClock`], but its wall time also stands still and jumps with Tokio's time.
#[derive(Clone, Copy, Debug)]
pub struct PausedClock {
    inner: RealClock,
    origin_ms: u64,
}

impl PausedClock {
    /// Creates a clock that shows this Unix time now. Call it inside the runtime.
    #[must_use]
    pub fn starting_at(origin_ms: u64) -> Self {
        Self {
            inner: RealClock::new(),
            origin_ms,
        }
    }
}

impl Clock for PausedClock {
    fn now(&self) -> Duration {
        self.inner.now()
    }

    fn wall_ms(&self) -> u64 {
        let passed = u64::try_from(self.now().as_millis()).unwrap_or(u64::MAX);
        self.origin_ms.saturating_add(passed)
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        self.inner.sleep_until(at)
    }
}
