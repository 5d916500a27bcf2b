//! The metrics of a node's store. The server names and exports them.

use fanfare_host::{Counter, Gauge, Histogram};

/// The metrics of one store.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Snapshots written for this node's replicas.
    pub snapshots_written: Counter,
    /// Snapshots successfully sent to another node.
    pub snapshots_sent: Counter,
    /// Snapshots received from other nodes and installed here.
    pub snapshots_installed: Counter,
    /// Snapshots that could not be written, sent or received.
    pub snapshots_failed: Counter,
    /// The total size of the log's segments.
    pub log_bytes: Gauge,
    /// The size of the records that are still needed.
    pub log_live_bytes: Gauge,
    /// The log size above which snapshots are written to free the oldest segment.
    pub log_budget: Gauge,
    /// The memory used by the log's index and by its entry cache, each followed by its budget.
    pub log_index_bytes: Gauge,
    pub log_index_budget: Gauge,
    pub log_cache_bytes: Gauge,
    pub log_cache_budget: Gauge,
    /// The time taken to write and sync one log buffer.
    pub syncs: Histogram,
    /// 1 while the free space is below the reserve.
    pub log_full: Gauge,
    /// 1 while the disk is much slower than those of most other nodes.
    pub log_slow: Gauge,
    /// The last sampled free space on the data volume.
    pub free_bytes: Gauge,
    /// The free space below which the log counts as full.
    pub reserve_bytes: Gauge,
    /// The number of lost replicas on this node that have not been removed yet.
    pub replicas_lost: Gauge,
    /// Flipped bits in the log that were corrected at the last start.
    pub flipped_bits: Counter,
    /// Segments, snapshots and unknown replicas that were set aside since startup.
    pub set_aside: Counter,
}
