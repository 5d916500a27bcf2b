//! The settings of a node's store.

use std::sync::Arc;

use fanfare_host::{Clock, Rng};

use crate::{Metrics, Reserve};

/// The size limits and host dependencies of a store.
#[derive(Clone)]
pub struct StoreOptions {
    /// The clock that schedules the free space checks.
    pub clock: Arc<dyn Clock>,
    /// Generates the segment salts, which stop a payload from imitating a record.
    pub rng: Arc<dyn Rng>,
    /// The size of a log segment. An entry must fit in one segment.
    pub segment_bytes: u64,
    /// The maximum size of the in-memory cache of recent entries.
    pub cache_bytes: usize,
    /// The maximum size of the records waiting to be written, across all groups. Appends wait
    /// beyond it.
    pub queue_bytes: usize,
    /// The free space below which the log counts as full.
    pub reserve: Reserve,
    /// A group writes a snapshot once its log has grown by this many bytes, or by the size of its
    /// last snapshot if that is larger.
    pub snapshot_after: u64,
    /// When the log's segments exceed this size, the group that holds the oldest one writes a
    /// snapshot. [`Store::set_log_budget`] changes it later.
    pub log_budget: u64,
    /// When the log's index exceeds this much memory, the groups that use most of it write
    /// snapshots.
    pub index_bytes: usize,
    pub metrics: Arc<Metrics>,
}

impl StoreOptions {
    /// The default of `segment_bytes`.
    pub const DEFAULT_SEGMENT_BYTES: u64 = 64 << 20;
    /// The largest `segment_bytes` of any release. Recovery reads a whole segment into memory.
    pub const MAX_SEGMENT_BYTES: u64 = 1 << 30;
    /// The default of `snapshot_after`.
    pub const DEFAULT_SNAPSHOT_AFTER: u64 = 64 << 20;
    /// The default of `log_budget`.
    pub const DEFAULT_LOG_BUDGET: u64 = 2 << 30;

    /// Returns the production limits.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, rng: Arc<dyn Rng>) -> Self {
        Self {
            clock,
            rng,
            segment_bytes: Self::DEFAULT_SEGMENT_BYTES,
            cache_bytes: 64 << 20,
            queue_bytes: 64 << 20,
            reserve: Reserve::default(),
            snapshot_after: Self::DEFAULT_SNAPSHOT_AFTER,
            log_budget: Self::DEFAULT_LOG_BUDGET,
            index_bytes: 64 << 20,
            metrics: Arc::default(),
        }
    }
}
