//! The clock of a simulated machine, which may be wrong.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use fanfare_host::Clock;
use futures_util::future::{BoxFuture, FutureExt as _};

/// ms since 1970 at which every simulation begins: 2026-03-01.
const BEGIN_MS: u64 = 1_772_323_200_000;

/// A clock is wrong by a multiple of this, and no run lasts so long: so the true time can be told from it.
const STEP_MS: u64 = 600_000;

/// The clock of one machine: true for intervals, its wall clock wrong by as much as it is told.
#[derive(Clone, Debug, Default)]
pub struct SimClock {
    wrong_ms: Arc<AtomicI64>,
}

impl SimClock {
    /// Sets how wrong the wall clock is.
    pub fn set_wrong(&self, ms: i64) {
        assert!(ms.unsigned_abs().is_multiple_of(STEP_MS), "see `true_ms`");
        self.wrong_ms.store(ms, Ordering::Relaxed);
    }
}

/// Time since the simulation began, on the host that is running; zero between its steps.
pub fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// When a wall clock, right or wrong, last said this: ms since the simulation began.
pub fn true_ms(wall_ms: u64) -> u64 {
    let now = u64::try_from(now().as_millis()).unwrap_or(u64::MAX);
    // Hosts run one after the other, so another one may be a tick ahead.
    let latest = now + 2;
    let age = (BEGIN_MS + latest).wrapping_sub(wall_ms).cast_signed();
    latest.saturating_sub(age.rem_euclid(STEP_MS.cast_signed()).cast_unsigned())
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

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        tokio::time::sleep(at.saturating_sub(now())).boxed()
    }
}
