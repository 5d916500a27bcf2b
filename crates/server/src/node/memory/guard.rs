//! Decides what a node does near its memory limit.
//!
//! Refusing publishes is not enough: replicas also receive what is published through other nodes,
//! and a full history would keep the node full for as long as messages are retained. So the node
//! also lowers the history budget that it reports to the cluster, which trims the ephemeral topics
//! that it leads. Below feature level 9 it trims durable ones too, once an operator has confirmed it.

use std::time::Duration;

use fanfare_host::MemoryUse;

/// Above this percentage of the limit, new sessions are refused and the history budget shrinks.
const HIGH_PERCENT: u64 = 90;
/// From this percentage, the prefix with the most ephemeral topics gets no further ones, so that it
/// does not take the node to [`HIGH_PERCENT`]. That lasts until the use is below the next percentage.
const TIGHT_PERCENT: u64 = 85;
const RELAXED_PERCENT: u64 = 80;
/// Above this percentage, a history budget that exceeds the limit is replaced by the default. This
/// happens early, because the allocator reuses what a trim frees but returns little of it to the
/// system.
const EARLY_PERCENT: u64 = 70;
/// Below this percentage, a lowered history budget grows again.
const LOW_PERCENT: u64 = 60;
/// The percentage that publishes must not take the node beyond.
const CEILING_PERCENT: u64 = 95;
/// A published byte may take this many bytes of memory until it is stored and delivered.
const COPIES: u64 = 4;
/// With less room than this, memory is measured often and publishes are counted.
const NEAR_BYTES: u64 = 512 << 20;
const FAST_INTERVAL: Duration = Duration::from_millis(100);
const SLOW_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a trim to take effect before shrinking the budget again.
const SHRINK_EVERY: Duration = Duration::from_secs(2);
const GROW_EVERY: Duration = Duration::from_secs(30);

/// The limits that apply until the next measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) high: bool,
    /// True while ephemeral topics have a limit.
    pub(super) tight: bool,
    /// Bytes that may be published through this node, or `None` for no limit.
    pub(super) allowance: Option<u64>,
    pub(super) history_budget: u64,
    pub(super) next: Duration,
}

pub(super) struct Guard {
    configured: u64,
    budget: u64,
    /// When the budget last changed.
    changed: Option<Duration>,
    tight: bool,
}

impl Guard {
    pub(super) fn new(history_budget: u64) -> Self {
        Self {
            configured: history_budget,
            budget: history_budget,
            changed: None,
            tight: false,
        }
    }

    pub(super) fn measured(&mut self, now: Duration, memory: MemoryUse) -> Decision {
        let MemoryUse { resident, most } = memory;
        let percent = resident / (most / 100).max(1);
        let budget = self.next_budget(now, percent, most);
        if budget != self.budget {
            (self.budget, self.changed) = (budget, Some(now));
        }
        self.tight = percent >= TIGHT_PERCENT || (self.tight && percent >= RELAXED_PERCENT);
        let headroom = (most / 100 * CEILING_PERCENT).saturating_sub(resident);
        let near = headroom < NEAR_BYTES;
        Decision {
            high: percent >= HIGH_PERCENT,
            tight: self.tight,
            // One message always passes, because the allocator may keep freed memory until it is
            // used again.
            allowance: near.then_some((headroom / COPIES).max(1)),
            history_budget: budget,
            next: if near { FAST_INTERVAL } else { SLOW_INTERVAL },
        }
    }

    fn next_budget(&self, now: Duration, percent: u64, limit: u64) -> u64 {
        let is_due = |every| {
            self.changed
                .is_none_or(|at| now.saturating_sub(at) >= every)
        };
        // History within its default share is not the cause of the shortage, and a flood of
        // sessions must not erase it.
        let floor = self.configured.min(limit / 4);
        if percent >= EARLY_PERCENT && self.configured > limit {
            floor
        } else if percent >= HIGH_PERCENT && is_due(SHRINK_EVERY) {
            floor.max((self.budget - self.budget / 4).min(limit / 2))
        } else if percent < LOW_PERCENT && is_due(GROW_EVERY) {
            self.configured
                .min(self.budget.saturating_add(self.budget / 8))
        } else {
            self.budget
        }
    }
}

#[cfg(test)]
mod tests;
