//! Shares a group's [`Deferral`] between its proposals and the pipelines to its followers.

use std::time::Duration;

use fanfare_core::deferral::Deferral;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// The delayed appends to the spare followers of one group.
#[derive(Debug, Default)]
pub(crate) struct Spares {
    deferral: Mutex<Deferral>,
    released: Notify,
}

impl Spares {
    /// Sends the delayed appends, and delays none for a while.
    pub(crate) fn suspend(&self, now: Duration) {
        self.deferral.lock().suspend(now);
        self.released.notify_waiters();
    }

    /// Returns the time after which a proposal calls [`Self::on_slow_commit`].
    pub(crate) fn slow_commit(&self, is_cpu_busy: bool) -> Duration {
        self.deferral.lock().wait_for_commit(is_cpu_busy)
    }

    /// Sends the delayed appends, because a commit may be waiting for them.
    pub(crate) fn on_slow_commit(&self, now: Duration) {
        self.deferral.lock().on_slow_commit(now);
        self.released.notify_waiters();
    }

    pub(crate) fn record_commit_time(&self, took: Duration) {
        self.deferral.lock().record_commit_time(took);
    }

    pub(super) fn on_commit(&self, index: u64) {
        if self.deferral.lock().on_commit(index) {
            self.released.notify_waiters();
        }
    }

    pub(super) fn is_spare(&self, last: u64) -> bool {
        self.deferral.lock().is_spare(last)
    }

    /// Returns when to send the entries from `first` on, and a future that completes if they must be
    /// sent earlier. Returns `None` if they must be sent now.
    pub(super) fn delay(&self, now: Duration, first: u64) -> Option<(Duration, Notified<'_>)> {
        // The future comes first, so that it cannot miss a suspension that follows the check.
        let released = self.released.notified();
        Some((self.deferral.lock().send_at(now, first)?, released))
    }
}
