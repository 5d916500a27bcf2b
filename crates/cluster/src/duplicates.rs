//! Counts other processes that use this node's name, such as one started on a copy of its data
//! directory or one that is misconfigured.
//!
//! They are refused and exit, possibly unnoticed, so the original node counts them.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

/// The time within which this node would recognise a request as its own.
const RESPONSE_WINDOW: Duration = Duration::from_secs(2);

/// Counts requests that carry this node's name but come from another process.
#[derive(Debug, Default)]
pub(crate) struct DuplicateNodeDetector(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The time of a request whose origin is not known yet.
    requested_at: Option<Duration>,
    count: u64,
}

impl DuplicateNodeDetector {
    /// Records a request that carries this node's name.
    pub(crate) fn record_request(&self, now: Duration) {
        self.settled(now).requested_at.get_or_insert(now);
    }

    /// Discards the pending request, because this node sent it to an address that turned out to be
    /// its own.
    pub(crate) fn was_own(&self) {
        self.0.lock().requested_at = None;
    }

    /// Returns how often another process has used the name.
    pub(crate) fn count(&self, now: Duration) -> u64 {
        self.settled(now).count
    }

    fn settled(&self, now: Duration) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        let is_over = |at: Duration| now.saturating_sub(at) >= RESPONSE_WINDOW;
        if state.requested_at.is_some_and(is_over) {
            state.requested_at = None;
            state.count += 1;
        }
        state
    }
}

#[cfg(test)]
mod tests;
