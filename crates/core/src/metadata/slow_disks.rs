//! Detects nodes whose disks are so much slower than the others that they should not lead, since
//! every ack waits for the leader's disk. The caller passes in the nodes' measurements in rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::NodeId;

/// A disk is slow if its syncs take this many times the median.
const SLOW_FACTOR: u32 = 5;
/// A slow disk is healthy again below this many times the median.
const HEALTHY_FACTOR: u32 = 2;
/// Syncs below this duration are never slow, whatever the other disks take.
const FAST_SYNC: Duration = Duration::from_millis(1);
/// A node is stalled if its syncs take at least `STALL_LATENCY` and `STALL_FACTOR` times the
/// median. It is then marked slow `STALL_SPEEDUP` times faster.
const STALL_LATENCY: Duration = Duration::from_millis(100);
const STALL_FACTOR: u32 = 50;
const STALL_SPEEDUP: u32 = 5;
/// Recovery takes this many times as long as being marked slow, and doubles with each relapse.
const RECOVERY_FACTOR: u32 = 4;
const MAX_RELAPSES: u32 = 5;

/// Returns the expected latency of a sync on a node, if known.
///
/// `sync` is the disk's recent sync time, if it was used. `wait` is the delay caused by process
/// pauses, if the process has ever paused.
#[must_use]
pub fn latency(sync: Option<Duration>, wait: Option<Duration>, is_slow: bool) -> Option<Duration> {
    match (sync, wait) {
        (Some(sync), wait) => Some(sync + wait.unwrap_or_default()),
        // Even without writes, a node that was marked slow for pausing must report that it has
        // recovered.
        (None, Some(wait)) if is_slow || !wait.is_zero() => Some(wait),
        (None, _) => None,
    }
}

/// Tracks which nodes have slow disks. Fewer than half of the nodes can be slow, because the others
/// are the reference.
#[derive(Clone, Debug)]
pub struct SlowDisks {
    slow_after: Duration,
    rows: BTreeMap<NodeId, Row>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Row {
    slow: bool,
    /// Since when the measurements have contradicted `slow`.
    contradicted: Option<Duration>,
    /// How often the disk has been marked slow.
    found: u32,
}

impl SlowDisks {
    /// Creates a detector that marks a disk as slow once it has been slow for `slow_after`.
    #[must_use]
    pub fn new(slow_after: Duration) -> Self {
        Self {
            slow_after,
            rows: BTreeMap::new(),
        }
    }

    /// Returns the nodes whose disks are slow now. `syncs` has each node's recent sync time. A node
    /// without a measurement keeps its state.
    pub fn round(
        &mut self,
        now: Duration,
        syncs: &BTreeMap<NodeId, Option<Duration>>,
    ) -> BTreeSet<NodeId> {
        self.rows.retain(|node, _| syncs.contains_key(node));
        let mut known: Vec<Duration> = syncs.values().flatten().copied().collect();
        known.sort_unstable();
        // With an even count this is the upper median, so one of only two nodes is never slow.
        if let Some(median) = known.get(known.len() / 2).copied() {
            for (node, sync) in syncs {
                if let Some(sync) = *sync {
                    let row = self.rows.entry(*node).or_default();
                    row.update(now, self.slow_after, sync, median);
                }
            }
        }
        let slow = self.rows.iter().filter(|(_, row)| row.slow);
        let slow: BTreeSet<NodeId> = slow.map(|(node, _)| *node).collect();
        // If half or more were slow, the remaining nodes would have to lead everything.
        match slow.len() * 2 < syncs.len() {
            true => slow,
            false => BTreeSet::new(),
        }
    }
}

impl Row {
    fn update(&mut self, now: Duration, slow_after: Duration, sync: Duration, median: Duration) {
        let contradicted = match self.slow {
            false => sync >= FAST_SYNC && sync >= median.saturating_mul(SLOW_FACTOR),
            true => sync < FAST_SYNC || sync < median.saturating_mul(HEALTHY_FACTOR),
        };
        if !contradicted {
            self.contradicted = None;
            return;
        }
        let since = *self.contradicted.get_or_insert(now);
        let needed = match self.slow {
            false if sync >= STALL_LATENCY && sync >= median.saturating_mul(STALL_FACTOR) => {
                slow_after / STALL_SPEEDUP
            }
            false => slow_after,
            true => slow_after.saturating_mul(RECOVERY_FACTOR << self.found.saturating_sub(1)),
        };
        if now.saturating_sub(since) >= needed {
            self.slow = !self.slow;
            self.contradicted = None;
            if self.slow {
                self.found = (self.found + 1).min(MAX_RELAPSES);
            }
        }
    }
}

#[cfg(test)]
mod tests;
