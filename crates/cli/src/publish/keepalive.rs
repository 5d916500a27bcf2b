//! Decides when `fanfare pub` sends a keepalive, so that a silent input does not abandon its topic.

use std::time::Duration;

/// The longest silence, which is also how long it may take to notice a stop.
const MAX_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Keepalives {
    /// The topic's rule, as of the last acknowledgement.
    pub(super) end_after: Option<Duration>,
    /// True if the next outcome is that of a keepalive. One is sent only when nothing else is pending.
    pub(super) is_pending: bool,
}

impl Keepalives {
    /// Returns the time of the next keepalive, if the topic needs one.
    pub(super) fn due(&self, silent_since: Duration) -> Option<Duration> {
        let interval = MAX_INTERVAL.min(self.end_after? / 3);
        Some(silent_since.saturating_add(interval))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keepalive_is_due_after_a_third_of_the_rule_or_five_seconds() {
        let due = |seconds: Option<u64>| {
            let keepalives = Keepalives {
                end_after: seconds.map(Duration::from_secs),
                is_pending: false,
            };
            let at = keepalives.due(Duration::from_secs(100));
            at.map(|at| at.as_secs())
        };
        let expected = [None, Some(101), Some(105)];
        assert_eq!([None, Some(3), Some(30)].map(due), expected);
    }
}
