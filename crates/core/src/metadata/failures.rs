//! Limits how often, and for how long, a component of a node may fail and be restarted.
//!
//! Occasional failures are tolerated. Repeated failures will not be fixed by another restart, so
//! other nodes must take over.

use std::collections::VecDeque;
use std::time::Duration;

/// The times of a component's most recent failures.
#[derive(Clone, Debug, Default)]
pub struct Failures(VecDeque<Duration>);

impl Failures {
    /// The number of failures that are tolerated within [`Failures::FAILURE_WINDOW`].
    pub const MAX_FAILURES: usize = 5;
    pub const FAILURE_WINDOW: Duration = Duration::from_secs(60);

    /// Records a failure. Returns true if the component should be restarted.
    pub fn record_and_should_restart(&mut self, now: Duration) -> bool {
        self.0.push_back(now);
        if self.0.len() <= Self::MAX_FAILURES {
            return true;
        }
        let first = self.0.pop_front();
        first.is_some_and(|first| now.saturating_sub(first) >= Self::FAILURE_WINDOW)
    }
}

/// A period in which every attempt of a component has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    since: Duration,
    last: Duration,
}

impl Outage {
    /// An outage is over once the component has not failed for this long.
    pub const ENDS_AFTER: Duration = Duration::from_secs(60);

    /// Starts an outage at its first failure.
    #[must_use]
    pub fn new(now: Duration) -> Self {
        Self {
            since: now,
            last: now,
        }
    }

    /// Records another failure and returns how long the outage has lasted.
    pub fn record_failure(&mut self, now: Duration) -> Duration {
        if self.is_over(now) {
            self.since = now;
        }
        self.last = now;
        now.saturating_sub(self.since)
    }

    #[must_use]
    pub fn is_over(&self, now: Duration) -> bool {
        now.saturating_sub(self.last) >= Self::ENDS_AFTER
    }
}

#[cfg(test)]
mod tests;
