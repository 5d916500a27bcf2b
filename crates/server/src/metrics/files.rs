//! Gauges for the history files of a node: their size, their damage and their last scrub.

use std::time::Duration;

use fanfare_broker::ShardStatus;
use fanfare_core::level::ON_DISK;
use fanfare_core::view::Node;
use fanfare_host::Gauge;

use super::{Row, Value, metric_rows};

/// Updated periodically, and read at each scrape.
#[derive(Debug, Default)]
pub(crate) struct FileGauges {
    bytes: Gauge,
    buffers: Gauge,
    budget: Gauge,
    scrub_age: Gauge,
    damaged: Gauge,
}

impl FileGauges {
    /// Updates the gauges from this node's row in the view and from its replicas.
    pub(crate) fn update(
        &self,
        level: u32,
        own: Option<&Node>,
        held: &[ShardStatus],
        wall_ms: u64,
    ) {
        self.bytes.set(held.iter().map(|row| row.disk_bytes).sum());
        let buffers = held.iter().filter(|_| level >= ON_DISK);
        self.buffers.set(buffers.map(|row| row.bytes).sum());
        self.budget.set(own.map_or(0, |node| node.history_disk));
        let age = scrub_age(held, wall_ms).unwrap_or_default();
        self.scrub_age.set(age.as_secs());
        let damaged = held.iter().filter(|row| row.damage.is_some());
        self.damaged.set(damaged.count() as u64);
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        metric_rows!(self, Self {
            bytes: Gauge "history_disk_bytes", "Bytes of history files on this node";
            buffers: Gauge "history_buffer_bytes",
                "Bytes of durable messages on this node that are in the log, and not yet in a history file";
            budget: Gauge "history_disk_budget_bytes",
                "Maximum bytes of history files on this node; 0 below feature level 9";
            scrub_age: Gauge "history_scrub_age_seconds",
                "Longest time since a replica on this node was scrubbed";
            damaged: Gauge "history_damaged_replicas",
                "Replicas on this node with a damaged file that has not been healed";
        })
    }
}

/// Returns the longest time since one of the replicas was scrubbed, or `None` if none has been.
pub(crate) fn scrub_age(held: &[ShardStatus], wall_ms: u64) -> Option<Duration> {
    let oldest = held.iter().filter_map(|row| row.scrubbed_wall_ms).min()?;
    Some(Duration::from_millis(wall_ms.saturating_sub(oldest)))
}
