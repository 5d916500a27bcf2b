//! The sections `log` and `history`, which limit what a node stores.

use std::time::Duration;

use bytesize::ByteSize;
use fanfare_broker::BrokerOptions;
use fanfare_consensus::{Reserve, StoreOptions};
use fanfare_core::budget::default_disk_budget;
use fanfare_core::level;
use fanfare_host::Disk;
use serde::{Deserialize, Serialize};

use super::{Config, size};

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

    pub(crate) fn reserve(&self) -> Reserve {
        match self.reserve {
            0 => Reserve::default(),
            bytes => Reserve { bytes, percent: 0 },
        }
    }

    /// Returns a warning if a volume is too small for the log and `history` bytes of files.
    pub(crate) fn volume_warning(&self, history: u64, volume: u64) -> Option<String> {
        let spare = self.segment.saturating_mul(2);
        let log = self.budget_at(level::ON_DISK).saturating_add(spare);
        let beside = log.saturating_add(self.reserve().of(volume));
        (history.saturating_add(beside) > volume).then(|| {
            let [history, beside, volume] = [history, beside, volume].map(ByteSize);
            format!(
                "`history.disk` is {history}, and the log and its reserve need {beside}, but the \
                 volume has only {volume}. It can fill up before anything is trimmed, and the node \
                 then refuses messages: enlarge the volume, or lower `history.disk` or `log.budget`"
            )
        })
    }
}

impl Config {
    /// Returns a warning if the volume of the data directory is too small for this configuration.
    #[must_use]
    pub fn volume_warning(&self, disk: &dyn Disk) -> Option<String> {
        // A directory that does not exist yet will be on the volume of its parent.
        let data = std::path::absolute(&self.data).ok()?;
        let space = data.ancestors().find_map(|dir| disk.space(dir).ok())?;
        let history = match self.history.disk {
            0 => default_disk_budget(0, (space.free, space.total), self.history.budget),
            configured => configured,
        };
        self.log.volume_warning(history, space.total)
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
    /// `budget` or half of the volume, whichever is less.
    #[serde(with = "size")]
    pub disk: u64,
    /// The interval at which all files are verified, and deleted and trimmed messages are erased.
    #[serde(with = "fanfare_gateway::duration")]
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

#[test]
fn the_volume_must_hold_the_history_the_log_and_the_reserve() {
    let log = Log {
        reserve: 8 << 20,
        segment: 2 << 20,
        budget: 8 << 20,
        ..Log::default()
    };
    assert_eq!(log.volume_warning(100 << 20, 120 << 20), None);
    let warning = log.volume_warning(101 << 20, 120 << 20).unwrap();
    assert!(warning.contains("`history.disk` is 101.0 MiB"), "{warning}");
}
