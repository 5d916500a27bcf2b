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
}

impl Guard {
    pub(super) fn new(history_budget: u64) -> Self {
        Self {
            configured: history_budget,
            budget: history_budget,
            changed: None,
        }
    }

    pub(super) fn measured(&mut self, now: Duration, memory: MemoryUse) -> Decision {
        let MemoryUse { resident, most } = memory;
        let percent = resident / (most / 100).max(1);
        let budget = self.next_budget(now, percent, most);
        if budget != self.budget {
            (self.budget, self.changed) = (budget, Some(now));
        }
        let headroom = (most / 100 * CEILING_PERCENT).saturating_sub(resident);
        let near = headroom < NEAR_BYTES;
        Decision {
            high: percent >= HIGH_PERCENT,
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
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// A measurement of a node with a limit of 400 MiB.
    fn at(guard: &mut Guard, second: u64, mib: u64) -> Decision {
        let memory = MemoryUse {
            resident: mib * MIB,
            most: 400 * MIB,
        };
        guard.measured(Duration::from_secs(second), memory)
    }

    #[test]
    fn publishes_slow_down_towards_the_limit_but_never_stop() {
        let mut guard = Guard::new(100 * MIB);
        let seen = [180, 356, 364, 390].map(|mib| at(&mut guard, 0, mib));
        let allowances = seen.map(|decision| decision.allowance.unwrap());
        assert_eq!(allowances, [50 * MIB, 6 * MIB, 4 * MIB, 1]);
        assert_eq!(
            seen.map(|decision| decision.high),
            [false, false, true, true]
        );
        let plenty = MemoryUse {
            resident: 1 << 30,
            most: 4 << 30,
        };
        assert_eq!(guard.measured(Duration::ZERO, plenty).allowance, None);
    }

    #[test]
    fn a_budget_that_does_not_fit_shrinks_and_comes_back() {
        let mut guard = Guard::new(300 * MIB);
        let mut budget = |second, mib| at(&mut guard, second, mib).history_budget / MIB;
        assert_eq!(budget(0, 350), 300);
        assert_eq!(budget(1, 370), 200);
        assert_eq!(budget(2, 370), 200, "the trim has not taken effect yet");
        assert_eq!([3, 5, 7, 9].map(|s| budget(s, 370)), [150, 112, 100, 100]);
        assert_eq!(budget(100, 300), 100);
        assert_eq!(budget(101, 200), 112);
        let later = (5..40).map(|step| budget(step * 30, 200));
        assert_eq!(later.max(), Some(300));
    }

    #[test]
    fn a_budget_above_the_limit_gives_way_before_anything_is_refused() {
        let mut guard = Guard::new(1_024 * MIB);
        assert_eq!(at(&mut guard, 0, 270).history_budget, 1_024 * MIB);
        let decision = at(&mut guard, 1, 290);
        assert_eq!((decision.history_budget, decision.high), (100 * MIB, false));
    }

    #[test]
    fn a_default_budget_is_never_lowered() {
        let mut guard = Guard::new(100 * MIB);
        for second in 0..10 {
            assert_eq!(at(&mut guard, second, 399).history_budget, 100 * MIB);
        }
    }
}
