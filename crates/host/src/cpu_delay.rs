//! Measures how long a ready task waits for a CPU.
//!
//! A timer that fires late shows every cause at once: the runtime's own run queue, other processes on
//! the same core, and the quota of a container.

use std::time::Duration;

use crate::Clock;
use crate::system::TIMER_RESOLUTION;

/// The number and the length of the sleeps of one measurement. Together they span several of the
/// kernel's time slices, and are short enough for a window to follow a flood.
const SLEEPS: u32 = 4;
const SLEEP: Duration = Duration::from_millis(6);

/// Returns the mean time for which the calling task has waited to run. This takes about 25 ms.
pub async fn cpu_delay(clock: &dyn Clock) -> Duration {
    let mut total = Duration::ZERO;
    for _ in 0..SLEEPS {
        let due = clock.now() + SLEEP;
        clock.sleep_until(due).await;
        total += clock.now().saturating_sub(due + TIMER_RESOLUTION);
    }
    total / SLEEPS
}
