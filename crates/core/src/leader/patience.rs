//! Decides when a leader that has lost its majority detaches its listeners.
//!
//! Another replica may be leading by then. A listener that stayed would miss the new leader's
//! messages and could not tell that from a quiet topic.

use std::time::Duration;

/// How long listeners stay after the leader notices the loss, which takes an election timeout.
const PATIENCE: Duration = Duration::from_secs(1);

/// Tracks how long a leader has been without a majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ListenerPatience {
    /// The leader is in contact with a majority.
    #[default]
    Calm,
    /// The leader has had no majority since this time.
    Waits(Duration),
    /// The timeout has passed, and the listeners were detached.
    Over,
}

impl ListenerPatience {
    /// Updates the state. Returns true if the listeners must be detached now.
    pub fn update(&mut self, now: Duration, is_heard: bool) -> bool {
        let before = *self;
        *self = match before {
            _ if is_heard => Self::Calm,
            Self::Calm => Self::Waits(now),
            Self::Waits(since) if now.saturating_sub(since) >= PATIENCE => Self::Over,
            waits @ (Self::Waits(_) | Self::Over) => waits,
        };
        *self == Self::Over && before != Self::Over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_are_sent_away_once_for_each_time_that_the_majority_is_gone() {
        let secs = Duration::from_secs;
        let mut patience = ListenerPatience::default();
        assert!(!patience.update(secs(1), false));
        assert!(!patience.update(secs(1) + PATIENCE / 2, false));
        assert!(patience.update(secs(1) + PATIENCE, false));
        assert!(!patience.update(secs(9), false));
        assert!(!patience.update(secs(10), true));
        assert!(!patience.update(secs(11), false));
        assert!(patience.update(secs(12), false));
    }
}
