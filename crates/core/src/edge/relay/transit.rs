//! Estimates the delay on a link whose ends have different clocks.
//!
//! The fastest transit of the last minutes is the baseline, and delays are reported relative to it.

use std::time::Duration;

/// A baseline is valid for one to two windows, because the clocks of two machines drift.
const WINDOW: Duration = Duration::from_secs(60);

/// The delay estimator of one link.
#[derive(Clone, Copy, Debug, Default)]
pub struct DelayEstimator {
    /// The smallest difference between receive and send time in the previous and the current
    /// window, in microseconds.
    quickest: [Option<i64>; 2],
    /// When the current window began.
    since: Duration,
}

impl DelayEstimator {
    /// Returns the delay of a message that was sent at `sent` on the other clock.
    pub fn took(&mut self, sent: Duration, now: Duration) -> Duration {
        let age = now.saturating_sub(self.since);
        if age >= WINDOW {
            let [_, last] = self.quickest;
            self.quickest = [last.filter(|_| age < WINDOW * 2), None];
            self.since = now;
        }
        let apart = micros(now).saturating_sub(micros(sent));
        let [before, newest] = &mut self.quickest;
        let newest = newest.insert(newest.map_or(apart, |quickest| quickest.min(apart)));
        let quickest = before.map_or(*newest, |before| before.min(*newest));
        Duration::from_micros(apart.saturating_sub(quickest).unsigned_abs())
    }
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_delay_is_relative_to_the_fastest_transit() {
        // The other clock is an hour ahead.
        let ahead = Duration::from_secs(3_600);
        let mut transit = DelayEstimator::default();
        let mut took = |sent: u32, came: u32| transit.took(ahead + MS * sent, MS * came);
        assert_eq!(took(0, 2), Duration::ZERO, "nothing to compare with");
        assert_eq!(took(1_000, 1_301), MS * 299);
        assert_eq!(took(2_000, 2_001), Duration::ZERO, "quicker");
        assert_eq!(took(3_000, 3_301), MS * 300);
    }

    #[test]
    fn a_lasting_delay_becomes_the_baseline_after_two_minutes() {
        let mut transit = DelayEstimator::default();
        let mut late = Vec::new();
        for second in 0..300 {
            let sent = Duration::from_secs(second);
            let way = if second < 30 { MS } else { MS * 50 };
            late.push(transit.took(sent, sent + way));
        }
        assert_eq!(late[31], MS * 49);
        assert_eq!(late[100], MS * 49);
        assert_eq!(late[299], Duration::ZERO);
    }
}
