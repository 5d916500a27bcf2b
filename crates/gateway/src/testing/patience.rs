//! How long the readers of a story wait, by its clock. What is there for a reader comes while the
//! clock stands still; else a timer (a heartbeat, a digest) did the work of somebody who forgot it.

use std::sync::Arc;
use std::time::Duration;

use fanfare_host::Clock;
use parking_lot::Mutex;

/// Of all waits of a story together, unless it says that its readers wait for the clock.
const PROMPT: Duration = Duration::from_secs(1);

/// What a story's readers may still wait.
pub(crate) struct Patience {
    clock: Arc<dyn Clock>,
    waits: Mutex<Waits>,
}

struct Waits {
    left: Duration,
    /// All before is counted: who waits at the same time waits once.
    counted: Duration,
}

impl Patience {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let waits = Waits {
            left: PROMPT,
            counted: Duration::ZERO,
        };
        Arc::new(Self {
            clock,
            waits: Mutex::new(waits),
        })
    }

    /// From here on readers wait for the clock, so long in all.
    pub(super) fn extend(&self, by: Duration) {
        self.waits.lock().left += by;
    }

    /// Waits for what is there, or is about to come.
    pub(crate) async fn soon<T>(&self, what: &str, future: impl Future<Output = T>) -> T {
        let begin = self.clock.now();
        let left = self.waits.lock().left;
        let Ok(value) = tokio::time::timeout(left, future).await else {
            panic!("only the clock could have brought it: {what}")
        };
        let mut waits = self.waits.lock();
        let now = self.clock.now();
        let waited = now.saturating_sub(begin.max(waits.counted));
        waits.left = waits.left.saturating_sub(waited);
        waits.counted = now;
        value
    }
}
