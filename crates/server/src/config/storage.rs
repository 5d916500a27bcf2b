//! The sections `log` and `history`, which limit what a node stores.

use std::time::Duration;

use fanfare_broker::BrokerOptions;
use fanfare_consensus::StoreOptions;
use fanfare_core::level;
use serde::{Deserialize, Serialize};

use super::size;

/// The default of `log.budget` once history is on disk. Checkpoints are cheap then, and a start
/// reads the whole log.
const ON_DISK_LOG_BUDGET: u64 = 512 << 20;

/// The write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// Free disk space below which the node refuses publishes. Zero means 256 MiB or 2% of the
    /// volume, whichever is larger.
    #[serde(with = "size")]
    pub reserve: u64,
    /// Size of a log segment in bytes.
    #[serde(with = "size")]
    pub segment: u64,
    /// Bytes by which a shard's log grows before a snapshot replaces it, or the size of the last
    /// snapshot if that is larger.
    #[serde(with = "size")]
    pub snapshot_after: u64,
    /// Total log size above which the shard that holds the oldest segment writes a snapshot. Zero
    /// means 512 MiB from feature level 9 and 2 GiB below it, and at least 4 segments.
    #[serde(with = "size")]
    pub budget: u64,
}

impl Log {
    /// Returns the budget that applies while the cluster is at a feature level.
    pub(crate) fn budget_at(&self, level: u32) -> u64 {
        let default = match level >= level::ON_DISK {
            true => ON_DISK_LOG_BUDGET,
            false => StoreOptions::DEFAULT_LOG_BUDGET,
        };
        match self.budget {
            0 => default.max(self.segment.saturating_mul(4)),
            configured => configured,
        }
    }
}

impl Default for Log {
    fn default() -> Self {
        Self {
            reserve: 0,
            segment: StoreOptions::DEFAULT_SEGMENT_BYTES,
            snapshot_after: StoreOptions::DEFAULT_SNAPSHOT_AFTER,
            budget: 0,
        }
    }
}

/// Messages retained for subscribers that resume or arrive later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct History {
    /// Bytes of memory for history, across all replicas on this node: write buffers, caches and
    /// ephemeral topics. The default is capped at a quarter of the memory limit.
    #[serde(with = "size")]
    pub budget: u64,
    /// Bytes of history files, across all replicas on this node. Zero means the value that the
    /// cluster has recorded for this node, which at first is half of the free space, and at least
    /// `budget`.
    #[serde(with = "size")]
    pub disk: u64,
    /// The interval at which all files are verified, and deleted and trimmed messages are erased.
    #[serde(with = "humantime_serde")]
    pub scrub_every: Duration,
    /// Bytes per second for sending files to other nodes, and as much again for scrubs.
    #[serde(with = "size")]
    pub copy_rate: u64,
}

impl Default for History {
    fn default() -> Self {
        let broker = BrokerOptions::default();
        Self {
            budget: broker.history_budget,
            disk: 0,
            scrub_every: broker.scrub_every,
            copy_rate: broker.copy_rate,
        }
    }
}

#[test]
fn the_default_log_budget_falls_at_level_9_and_a_configured_one_stays() {
    let budgets = |segment, budget| {
        let log = Log {
            segment,
            budget,
            ..Log::default()
        };
        [8, 9].map(|level| log.budget_at(level) >> 20)
    };
    assert_eq!(budgets(64 << 20, 0), [2_048, 512]);
    assert_eq!(budgets(256 << 20, 0), [2_048, 1_024]);
    assert_eq!(budgets(64 << 20, 2 << 30), [2_048, 2_048]);
}
