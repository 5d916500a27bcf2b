//! Limits how long a test's clients may wait on the paused clock.
//!
//! Available data must arrive without the clock advancing. Otherwise a timer, such as a heartbeat,
//! would hide a missed wake-up.

use std::sync::Arc;
use std::time::Duration;

use fanfare_host::Clock;
use parking_lot::Mutex;

/// The total wait of a test, unless it extends that.
const DEFAULT_BUDGET: Duration = Duration::from_secs(1);

/// The time that a test's clients may still wait.
pub(crate) struct WaitBudget {
    clock: Arc<dyn Clock>,
    waits: Mutex<Waits>,
}

struct Waits {
    left: Duration,
    /// Time before this has been counted, so that concurrent waits count once.
    counted: Duration,
}

impl WaitBudget {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let waits = Waits {
            left: DEFAULT_BUDGET,
            counted: Duration::ZERO,
        };
        Arc::new(Self {
            clock,
            waits: Mutex::new(waits),
        })
    }

    /// Allows waiting for timers for this much longer.
    pub(super) fn extend(&self, by: Duration) {
        self.waits.lock().left += by;
    }

    /// Waits for `future`, and panics if that exceeds the remaining time.
    pub(crate) async fn soon<T>(&self, what: &str, future: impl Future<Output = T>) -> T {
        let begin = self.clock.now();
        let left = self.waits.lock().left;
        let Ok(value) = tokio::time::timeout(left, future).await else {
            panic!("completed only by a timer: {what}")
        };
        let mut waits = self.waits.lock();
        let now = self.clock.now();
        let waited = now.saturating_sub(begin.max(waits.counted));
        waits.left = waits.left.saturating_sub(waited);
        waits.counted = now;
        value
    }
}
