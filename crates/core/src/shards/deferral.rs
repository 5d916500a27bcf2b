//! Decides when a leader delays its appends to a follower that its majority does not need.
//!
//! An entry is committed by the fastest majority. A follower whose acks come after the commit is
//! *spare*. Its appends wait briefly, so that those of many groups share one message and one sync.

use std::time::Duration;

/// The progress of one group's commits, as its leader sees it. Entries are given by their index.
#[derive(Debug, Default)]
pub struct Deferral {
    committed: u64,
    suspended_until: Duration,
}

impl Deferral {
    /// A commit that takes longer than this may be waiting for a spare follower.
    pub const SLOW_COMMIT: Duration = Duration::from_millis(10);
    /// Delayed appends are sent at the multiples of this, which all groups of a node share.
    const PERIOD_MS: u64 = 200;
    /// They are also sent once in this many commits, so that the follower can always take over.
    const MAX_COMMITS: u64 = 16;
    const SUSPENSION: Duration = Duration::from_secs(2);

    /// Records the leader's commit index. Returns true if the delayed appends must be sent now.
    pub fn on_commit(&mut self, index: u64) -> bool {
        let before = self.committed;
        self.committed = before.max(index);
        before / Self::MAX_COMMITS != self.committed / Self::MAX_COMMITS
    }

    /// Returns true if an ack of the entries up to `last` that arrives now was not needed.
    pub fn is_spare(&self, last: u64) -> bool {
        last <= self.committed
    }

    /// Stops delaying appends for a while. The caller sends the delayed ones now.
    pub fn suspend(&mut self, now: Duration) {
        self.suspended_until = now + Self::SUSPENSION;
    }

    /// Returns when to send a spare follower the entries from `first` on, or `None` for at once. A
    /// follower that lacks committed entries is catching up, and is not delayed further.
    pub fn send_at(&self, now: Duration, first: u64) -> Option<Duration> {
        let next = (crate::millis(now) / Self::PERIOD_MS + 1) * Self::PERIOD_MS;
        (now >= self.suspended_until && first > self.committed).then(|| Duration::from_millis(next))
    }
}

#[cfg(test)]
mod tests;
