//! Decides when a leader delays its appends to a follower that its majority does not need.
//!
//! An entry is committed by the fastest majority. A follower whose acks come after the commit is
//! *spare*. Its appends wait briefly, so that those of many groups share one message and one sync.

use std::time::Duration;

/// The progress of one group's commits, as its leader sees it. Entries are given by their index.
#[derive(Debug, Default)]
pub struct Deferral {
    committed: u64,
    /// A moving average of the time that a commit takes.
    commit_time: Duration,
    suspended_until: Duration,
    /// After a slow commit, nothing is delayed until this time or this commit index.
    race_until: (Duration, u64),
}

impl Deferral {
    /// The bounds of [`Self::slow_commit`].
    const MIN_SLOW_COMMIT: Duration = Duration::from_millis(10);
    const MAX_SLOW_COMMIT: Duration = Duration::from_millis(50);
    /// The lower bound while the CPU is busy. Commits then wait for the CPU, which a race would only load more.
    const MIN_BUSY_SLOW_COMMIT: Duration = Duration::from_millis(30);
    /// Delayed appends are sent at the multiples of this, which all groups of a node share.
    const PERIOD_MS: u64 = 200;
    /// They are also sent once in this many commits, so that the follower can always take over.
    const MAX_COMMITS: u64 = 32;
    /// A busy group commits further entries while a delayed append is in flight. A follower that
    /// lacks more than this many is catching up.
    const MAX_LAG: u64 = 16;
    const SUSPENSION: Duration = Duration::from_secs(2);

    /// Records the leader's commit index. Returns true if the delayed appends must be sent now.
    pub fn on_commit(&mut self, index: u64) -> bool {
        let before = self.committed;
        self.committed = before.max(index);
        before / Self::MAX_COMMITS != self.committed / Self::MAX_COMMITS
    }

    /// Returns the time after which a commit may be waiting for a spare follower.
    fn slow_commit(&self) -> Duration {
        (self.commit_time * 4).clamp(Self::MIN_SLOW_COMMIT, Self::MAX_SLOW_COMMIT)
    }

    /// Returns how long a proposal waits for its commit before the delayed appends are sent.
    pub fn wait_for_commit(&self, is_cpu_busy: bool) -> Duration {
        match is_cpu_busy {
            true => self.slow_commit().max(Self::MIN_BUSY_SLOW_COMMIT),
            false => self.slow_commit(),
        }
    }

    /// Records how long a commit has taken. A single stall hardly changes what counts as slow.
    pub fn record_commit_time(&mut self, took: Duration) {
        self.commit_time = (self.commit_time * 7 + took.min(self.slow_commit())) / 8;
    }

    /// Lets the followers race for the next commits, which shows which of them is spare now. The
    /// caller sends the delayed appends.
    pub fn on_slow_commit(&mut self, now: Duration) {
        self.race_until = (now + Self::SUSPENSION, self.committed + Self::MAX_COMMITS);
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
    /// follower that is catching up is not delayed further.
    pub fn send_at(&self, now: Duration, first: u64) -> Option<Duration> {
        let next = (crate::millis(now) / Self::PERIOD_MS + 1) * Self::PERIOD_MS;
        let is_racing = now < self.race_until.0 && self.committed < self.race_until.1;
        let is_catching_up = first + Self::MAX_LAG <= self.committed;
        (now >= self.suspended_until && !is_racing && !is_catching_up)
            .then(|| Duration::from_millis(next))
    }
}

#[cfg(test)]
mod tests;
