//! A point in time on both clocks. The monotonic clock stops while the machine sleeps, and the wall
//! clock does not.

use std::time::Duration;

use fanfare_host::Clock;

/// How often a waiting connection checks whether the machine has slept.
const SLEEP_CHECK: Duration = Duration::from_secs(1);
/// A smaller difference between the clocks is an ordinary correction.
const MIN_SLEEP: Duration = Duration::from_secs(3);

/// A reading of the monotonic clock and the wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stamp {
    pub(crate) now: Duration,
    pub(crate) wall_ms: u64,
}

impl Stamp {
    pub(crate) fn of(clock: &dyn Clock) -> Self {
        Self {
            now: clock.now(),
            wall_ms: clock.wall_ms(),
        }
    }

    /// Returns the time since `earlier`, including any sleep.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        let wall = Duration::from_millis(self.wall_ms.saturating_sub(earlier.wall_ms));
        wall.max(self.now.saturating_sub(earlier.now))
    }

    /// Moves this stamp to the present, and returns how long the machine slept in between, if it
    /// did.
    pub(crate) fn advance(&mut self, clock: &dyn Clock) -> Option<Duration> {
        let earlier = std::mem::replace(self, Self::of(clock));
        let awake = self.now.saturating_sub(earlier.now);
        Some(self.since(earlier).saturating_sub(awake)).filter(|slept| *slept >= MIN_SLEEP)
    }

    /// Returns when to call [`advance`](Self::advance) again while waiting.
    pub(crate) fn next_check(self) -> Duration {
        self.now.saturating_add(SLEEP_CHECK)
    }

    /// Waits until the machine has slept, and returns for how long. Cancel safe.
    pub(crate) async fn slept(&mut self, clock: &dyn Clock) -> Duration {
        loop {
            clock.sleep_until(self.next_check()).await;
            if let Some(slept) = self.advance(clock) {
                return slept;
            }
        }
    }
}
