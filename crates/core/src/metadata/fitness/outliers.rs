//! Detects the nodes whose syncs or round trips take much longer than those of most nodes. The caller
//! passes in the nodes' measurements in rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::NodeId;

/// A node is slow if it takes this many times the median.
const SLOW_FACTOR: u32 = 5;
/// A slow node is healthy again below this many times the median.
const HEALTHY_FACTOR: u32 = 2;
/// A node is stalled if it takes at least `STALL_LATENCY` and `STALL_FACTOR` times the
/// median. It is then marked slow `STALL_SPEEDUP` times faster.
const STALL_LATENCY: Duration = Duration::from_millis(100);
const STALL_FACTOR: u32 = 50;
const STALL_SPEEDUP: u32 = 5;
/// Recovery takes this many times as long as being marked slow, and doubles with each relapse.
const RECOVERY_FACTOR: u32 = 4;
const MAX_RELAPSES: u32 = 5;

/// Tracks which nodes are slow. Fewer than half of the nodes can be slow, because the others
/// are the reference.
#[derive(Clone, Debug)]
pub(super) struct Outliers {
    slow_after: Duration,
    floor: Duration,
    rows: BTreeMap<NodeId, Row>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Row {
    slow: bool,
    /// Since when the measurements have contradicted `slow`.
    contradicted: Option<Duration>,
    /// How often the node has been marked slow.
    found: u32,
}

impl Outliers {
    /// Creates a detector that marks a node once it has been slow for `slow_after`. A time below `floor`
    /// is never slow.
    pub(super) fn new(slow_after: Duration, floor: Duration) -> Self {
        Self {
            slow_after,
            floor,
            rows: BTreeMap::new(),
        }
    }

    /// Returns the nodes that are slow now. `times` has each node's recent measurement. A node
    /// without a measurement keeps its state.
    pub(super) fn round(
        &mut self,
        now: Duration,
        times: &BTreeMap<NodeId, Option<Duration>>,
    ) -> BTreeSet<NodeId> {
        self.rows.retain(|node, _| times.contains_key(node));
        let mut known: Vec<Duration> = times.values().flatten().copied().collect();
        known.sort_unstable();
        // With an even count this is the upper median, so one of only two nodes is never slow.
        if let Some(median) = known.get(known.len() / 2).copied() {
            for (node, time) in times {
                if let Some(time) = *time {
                    let row = self.rows.entry(*node).or_default();
                    row.update(now, (self.slow_after, self.floor), time, median);
                }
            }
        }
        let slow = self.rows.iter().filter(|(_, row)| row.slow);
        let slow: BTreeSet<NodeId> = slow.map(|(node, _)| *node).collect();
        // If half or more were slow, the remaining nodes would have to lead everything.
        match slow.len() * 2 < times.len() {
            true => slow,
            false => BTreeSet::new(),
        }
    }
}

impl Row {
    fn update(
        &mut self,
        now: Duration,
        (slow_after, floor): (Duration, Duration),
        time: Duration,
        median: Duration,
    ) {
        let contradicted = match self.slow {
            false => time >= floor && time >= median.saturating_mul(SLOW_FACTOR),
            true => time < floor || time < median.saturating_mul(HEALTHY_FACTOR),
        };
        if !contradicted {
            self.contradicted = None;
            return;
        }
        let since = *self.contradicted.get_or_insert(now);
        let needed = match self.slow {
            false if time >= STALL_LATENCY && time >= median.saturating_mul(STALL_FACTOR) => {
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
