//! What operators see of a pool.

use std::time::Duration;

/// Something of which all topics of a shard or of a node share a limited amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pool {
    /// The bytes of a shard's files.
    Disk,
    /// The bytes of a shard's ephemeral topics.
    Ephemeral,
    /// The bytes of a shard's files that no trim can free.
    Protected,
    /// The topics of a shard.
    Topics,
    /// The idempotency keys of a shard's durable topics.
    Keys,
}

impl Pool {
    /// Returns the value of the metric label `pool`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Ephemeral => "ephemeral",
            Self::Protected => "protected",
            Self::Topics => "topics",
            Self::Keys => "keys",
        }
    }

    /// Returns true if the pool makes room by dropping messages, and so refuses nothing.
    pub fn trims(self) -> bool {
        matches!(self, Self::Disk | Self::Ephemeral)
    }
}

/// How full a pool is, in its own unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fill {
    pub used: u64,
    pub limit: u64,
}

impl Fill {
    pub fn is_at_limit(self) -> bool {
        self.used >= self.limit
    }
}

/// The state of one pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Usage {
    pub pool: Pool,
    pub fill: Fill,
    /// The prefix that fills the pool while it is at its limit, or that did at its last trim.
    pub prefix: Option<String>,
    /// The time since its last trim.
    pub trimmed_ago: Option<Duration>,
}
