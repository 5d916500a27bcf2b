//! Reports the progress of a long command on stderr. A short command reports nothing.

use std::sync::Arc;
use std::time::Duration;

use fanfare_client::Clock;

use crate::output;

/// The time before the first note, and between later ones.
const FIRST_DELAY: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(5);

pub struct Progress {
    clock: Arc<dyn Clock>,
    next: Duration,
}

impl Progress {
    pub fn start(clock: &Arc<dyn Clock>) -> Self {
        Self {
            next: clock.now().saturating_add(FIRST_DELAY),
            clock: Arc::clone(clock),
        }
    }

    /// Prints what has been `done` so far, if a note is due.
    pub fn update(&mut self, done: impl FnOnce() -> String) {
        let now = self.clock.now();
        if now >= self.next {
            self.next = now.saturating_add(INTERVAL);
            output::note(&format!("so far: {}", done()));
        }
    }
}
