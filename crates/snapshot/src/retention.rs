//! Decides which snapshots `prune` keeps.

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_core::millis;

use crate::id::SnapshotId;

/// The snapshots to keep: those that either field selects, and always the newest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keep {
    /// This many of the newest.
    pub last: usize,
    /// Those that are at most this old.
    pub within: Option<Duration>,
}

impl Keep {
    /// Selects from snapshots that are sorted by time. One that is dated in the future stays, but does
    /// not count as the newest, or it would displace those that really are.
    pub(crate) fn select(self, snapshots: &[SnapshotId], now_ms: u64) -> BTreeSet<SnapshotId> {
        let past = snapshots.partition_point(|id| !id.is_in_future(now_ms));
        let by_count = past.saturating_sub(self.last.max(1));
        let by_age = self.within.map_or(past, |within| {
            let earliest_ms = now_ms.saturating_sub(millis(within));
            snapshots.partition_point(|id| id.started_ms() < earliest_ms)
        });
        snapshots[by_count.min(by_age)..].iter().copied().collect()
    }
}

#[cfg(test)]
mod tests;
