//! Decides when a leader that has lost its majority detaches its listeners.
//!
//! Another replica may be leading by then. A listener that stayed would miss the new leader's
//! messages and could not tell that from a quiet topic.

use std::time::Duration;

/// How long listeners stay after the leader notices the loss, which takes an election timeout.
const DETACH_TIMEOUT: Duration = Duration::from_secs(1);

/// Tracks how long a leader has been without a majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ListenerTimeout {
    /// The leader is in contact with a majority.
    #[default]
    Healthy,
    /// The leader has had no majority since this time.
    NoMajoritySince(Duration),
    /// The timeout has passed, and the listeners were detached.
    Expired,
}

impl ListenerTimeout {
    /// Updates the state. Returns true if the listeners must be detached now.
    pub fn update(&mut self, now: Duration, has_majority: bool) -> bool {
        let before = *self;
        *self = match before {
            _ if has_majority => Self::Healthy,
            Self::Healthy => Self::NoMajoritySince(now),
            Self::NoMajoritySince(since) if now.saturating_sub(since) >= DETACH_TIMEOUT => {
                Self::Expired
            }
            waits @ (Self::NoMajoritySince(_) | Self::Expired) => waits,
        };
        *self == Self::Expired && before != Self::Expired
    }
}

#[cfg(test)]
mod tests;
