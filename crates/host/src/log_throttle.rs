//! Throttles log lines that untrusted clients can trigger.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Allows at most one log line in each interval.
#[derive(Debug)]
pub struct LogThrottle {
    every: Duration,
    /// The clock time, in milliseconds, at which the next line is allowed.
    next: AtomicU64,
}

impl LogThrottle {
    /// Creates a throttle with the given interval.
    pub fn every(every: Duration) -> Self {
        let next = AtomicU64::new(0);
        Self { every, next }
    }

    /// Returns true if a line may be logged now, and then starts a new interval.
    pub fn is_due(&self, now: Duration) -> bool {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let next = self.next.load(Ordering::Relaxed);
        let after = ms(now.saturating_add(self.every));
        let order = Ordering::Relaxed;
        // The compare-and-swap lets only one of several concurrent callers through.
        ms(now) >= next
            && self
                .next
                .compare_exchange(next, after, order, order)
                .is_ok()
    }
}

#[cfg(test)]
mod tests;
