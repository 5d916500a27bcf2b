//! Schedules the timer ticks of a node's replicas. `runtime` makes openraft follow this schedule.
//!
//! openraft asks for five ticks in each heartbeat interval, but gets three in every four intervals.
//! All leaders on a node tick together, so that their heartbeats can be batched. Every other
//! replica ticks at its own offset, so that two followers in a group rarely start an election at
//! the same time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fanfare_core::id::ReplicaId;
use openraft_rt_tokio::TokioInstant;

/// The number of distinct tick offsets for non-leaders. Keeping it small lets one wakeup serve many
/// replicas.
const SLOTS: u32 = 8;
/// 2^64 divided by the golden ratio, for Fibonacci hashing. It maps consecutive ids, which the
/// replicas of a group have, to offsets that are far apart.
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;

/// The origin of the tick schedule that a node's replicas share. Each node has its own, and clones
/// share it.
#[derive(Clone, Debug, Default)]
pub struct Pace(Arc<OnceLock<TokioInstant>>);

/// The tick schedule of one replica.
#[derive(Debug)]
pub(crate) struct Timer {
    pace: Pace,
    period: Duration,
    offset: Duration,
    leads: AtomicBool,
}

impl Timer {
    /// Creates a timer whose period is a third longer than `heartbeat`, so that a heartbeat is due
    /// on every tick despite jitter.
    pub(crate) fn new(pace: Pace, replica: ReplicaId, heartbeat: Duration) -> Self {
        let period = (heartbeat * 4 / 3).max(Duration::from_millis(1));
        // The top bits of the hash select the slot.
        let slot = replica.0.wrapping_mul(SPREAD) >> (u64::BITS - SLOTS.ilog2());
        let slot = u32::try_from(slot).unwrap_or(0);
        Self {
            pace,
            period,
            offset: period * slot / SLOTS,
            leads: AtomicBool::new(false),
        }
    }

    /// Records whether the replica is the leader.
    pub(crate) fn set_leads(&self, leads: bool) {
        self.leads.store(leads, Ordering::Relaxed);
    }

    /// Returns the extra wait after a process pause made this replica miss a tick, or `None` for a
    /// leader. The leader's heartbeats may be waiting unread, and must be processed before a
    /// follower starts an election.
    pub(crate) fn pause_grace(&self) -> Option<Duration> {
        let leads = self.leads.load(Ordering::Relaxed);
        (!leads).then_some(self.period)
    }

    /// Returns the first tick at or after `wanted`, which is less than one period later.
    pub(crate) fn next(&self, wanted: TokioInstant) -> TokioInstant {
        let origin = *self.pace.0.get_or_init(|| wanted);
        let offset = match self.leads.load(Ordering::Relaxed) {
            true => Duration::ZERO,
            false => self.offset,
        };
        let period = self.period.as_nanos();
        let past = ((wanted - origin) + self.period - offset).as_nanos() % period;
        let wait = (period - past) % period;
        wanted + Duration::from_nanos(u64::try_from(wait).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use openraft::Instant as _;

    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(150);
    const PERIOD: Duration = Duration::from_millis(200);

    fn timer(pace: &Pace, replica: u64) -> Timer {
        Timer::new(pace.clone(), ReplicaId(replica), HEARTBEAT)
    }

    #[test]
    fn leaders_on_one_node_tick_together() {
        let pace = Pace::default();
        let now = TokioInstant::now();
        timer(&pace, 0).next(now);
        let lines: BTreeSet<TokioInstant> = (0..64)
            .map(|replica| {
                let timer = timer(&pace, replica);
                timer.set_leads(true);
                // openraft's own schedule gives each replica a different phase.
                timer.next(now + Duration::from_micros(100 + 37 * replica))
            })
            .collect();
        assert_eq!(lines.len(), 1, "{lines:?}");
    }

    #[test]
    fn a_tick_is_never_early_and_at_most_a_period_late() {
        let pace = Pace::default();
        let now = TokioInstant::now();
        for replica in 0..64 {
            let timer = timer(&pace, replica);
            for (n, leads) in [false, true, false].into_iter().enumerate() {
                timer.set_leads(leads);
                let wanted = now + Duration::from_micros(12_345 * n as u64 + replica);
                let at = timer.next(wanted);
                assert!(at >= wanted && at - wanted < PERIOD, "replica {replica}");
                // The next tick is one period after the previous one, however late that was
                // handled.
                let after = timer.next(at + Duration::from_millis(30));
                assert_eq!(after - at, PERIOD, "replica {replica}");
            }
        }
    }

    #[test]
    fn a_time_before_the_first_period_also_gets_a_tick() {
        let pace = Pace::default();
        let now = TokioInstant::now();
        timer(&pace, 1).next(now + PERIOD * 3);
        let at = timer(&pace, 2).next(now);
        assert!(at >= now && at - now < PERIOD);
    }

    #[test]
    fn followers_of_a_group_tick_at_different_times() {
        let pace = Pace::default();
        let now = TokioInstant::now();
        for first in 0..500 {
            let lines: BTreeSet<TokioInstant> = (first..first + 3)
                .map(|replica| timer(&pace, replica).next(now))
                .collect();
            assert_eq!(lines.len(), 3, "of replicas from {first}");
        }
    }

    #[test]
    fn each_node_has_its_own_tick_phase() {
        let now = TokioInstant::now();
        let mut lines = BTreeSet::new();
        for node in 0..4 {
            let pace = Pace::default();
            timer(&pace, 1).next(now + Duration::from_millis(17 * node));
            let leader = timer(&pace, 1);
            leader.set_leads(true);
            lines.insert(leader.next(now + PERIOD));
        }
        assert_eq!(lines.len(), 4);
    }
}
