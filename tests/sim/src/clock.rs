//! The clock of a simulated machine, which may be skewed.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use fanfare_host::{Clock, CpuLoad};
use futures_util::future::{BoxFuture, FutureExt as _};

use crate::cpu;

/// The Unix time in milliseconds at which every simulation starts: 2026-03-01.
const BEGIN_MS: u64 = 1_772_323_200_000;

/// Skew is always a multiple of this. No run lasts that long, so the true time can be recovered
/// from a skewed one.
const STEP_MS: u64 = 600_000;

/// The clock of one machine. Intervals are exact, and the wall clock has a configurable skew.
#[derive(Clone, Debug, Default)]
pub struct SimClock {
    wrong_ms: Arc<AtomicI64>,
    load: Arc<CpuLoad>,
}

impl SimClock {
    /// Sets the skew of the wall clock.
    pub fn set_skew(&self, ms: i64) {
        assert!(ms.unsigned_abs().is_multiple_of(STEP_MS), "see `true_ms`");
        self.wrong_ms.store(ms, Ordering::Relaxed);
    }
}

/// Returns the time since the simulation started on the running host, or zero between steps.
pub fn now() -> Duration {
    turmoil::sim_elapsed().or_else(cpu::now).unwrap_or_default()
}

/// Converts a possibly skewed wall clock reading to that of a clock without skew.
pub fn true_ms(wall_ms: u64) -> u64 {
    let now = u64::try_from(now().as_millis()).unwrap_or(u64::MAX);
    // Hosts run one after another, so another host may be a tick ahead.
    let latest = now + 2;
    let age = (BEGIN_MS + latest).wrapping_sub(wall_ms).cast_signed();
    BEGIN_MS + latest.saturating_sub(age.rem_euclid(STEP_MS.cast_signed()).cast_unsigned())
}

impl Clock for SimClock {
    fn now(&self) -> Duration {
        now()
    }

    fn wall_ms(&self) -> u64 {
        let ms = u64::try_from(now().as_millis()).unwrap_or(u64::MAX);
        BEGIN_MS
            .saturating_add(ms)
            .saturating_add_signed(self.wrong_ms.load(Ordering::Relaxed))
    }

    fn spend(&self, cost: Duration) {
        cpu::spend(cost);
    }

    fn is_cpu_busy(&self) -> bool {
        match turmoil::sim_elapsed() {
            // Work takes no time here. Faults must still meet both kinds of pacing, and their changes.
            Some(elapsed) => elapsed.as_secs() % 2 == 1,
            None => self.load.is_busy(now(), cpu::used),
        }
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        tokio::time::sleep(at.saturating_sub(now())).boxed()
    }
}
