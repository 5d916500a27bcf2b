//! The end of a topic, after which it accepts no more messages (E1, E2).

use std::fmt;
use std::str::FromStr;

/// The event of the empty message with which a silent writer keeps its topic open.
pub const KEEPALIVE: &str = "fanfare.keepalive";

/// The maximum number of open topics with the rule `end_after` in a cluster. It is divided among
/// the shards.
pub const MAX_OPEN_TOPICS: u64 = 1_000_000;

/// Why a topic has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EndReason {
    /// The writer has finished.
    Done,
    /// The writer could not finish.
    Failed,
    /// Somebody has stopped the writer.
    Stopped,
    /// The topic got no message for the time of its rule `end_after`.
    Abandoned,
}

impl EndReason {
    /// All reasons.
    pub const ALL: [Self; 4] = [Self::Done, Self::Failed, Self::Stopped, Self::Abandoned];

    /// Returns the name that all transports use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Stopped => "stopped",
            Self::Abandoned => "abandoned",
        }
    }

    /// Reads a reason that a node has sent. One from a newer release counts as a failure.
    pub fn received(name: &str) -> Self {
        name.parse().unwrap_or(Self::Failed)
    }
}

impl fmt::Display for EndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for EndReason {
    type Err = BadEndReason;

    fn from_str(name: &str) -> Result<Self, BadEndReason> {
        let found = Self::ALL.into_iter().find(|end| end.as_str() == name);
        found.ok_or(BadEndReason)
    }
}

/// An error from parsing an [`EndReason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the reason for an end must be `done`, `failed` or `stopped`")]
pub struct BadEndReason;
