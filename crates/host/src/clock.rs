//! Clocks that are passed in as arguments. Decisions use monotonic time. The wall clock is only for
//! display and expiry dates.

use std::time::Duration;

use futures_util::future::BoxFuture;

/// A node's clock. Simulations and clock skew tests supply their own implementation.
pub trait Clock: Send + Sync + 'static {
    /// Returns the monotonic time since this clock's fixed origin.
    fn now(&self) -> Duration;

    /// Returns the wall clock time in milliseconds since the Unix epoch. It can jump, so it must
    /// never decide ordering or retention.
    fn wall_ms(&self) -> u64;

    /// Declares that the current task does work that takes about `cost` on a real CPU. Only a
    /// simulation uses it, because work takes no time there otherwise.
    fn spend(&self, _cost: Duration) {}

    /// Returns the CPU time that the process has used, if this clock can tell. It takes a system call.
    fn cpu_time(&self) -> Option<Duration> {
        None
    }

    /// Returns true while the node's CPU is the limit, as [`CpuLoad`](crate::CpuLoad) measures it. Work
    /// waits for larger batches only then.
    fn is_cpu_busy(&self) -> bool {
        false
    }

    /// Completes once `now()` is at least `at`.
    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()>;

    /// Completes after `time`.
    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        self.sleep_until(self.now().saturating_add(time))
    }

    /// Completes at the next multiple of `period`, which is at most `period` from now.
    ///
    /// Waking an idle process costs more than most periodic work. Tasks that wait with this, for
    /// periods that are multiples of each other, share one wake-up.
    fn tick(&self, period: Duration) -> BoxFuture<'static, ()> {
        self.sleep_until(self.next_tick(period))
    }

    /// Returns the time at which [`Clock::tick`] would complete.
    fn next_tick(&self, period: Duration) -> Duration {
        let now = self.now();
        let passed = now.as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
        let passed = Duration::from_nanos(u64::try_from(passed).unwrap_or(0));
        (now - passed).saturating_add(period)
    }
}

/// Runs `work` with a timeout. Returns `None` if it takes longer than `time`.
pub async fn within<T>(
    clock: &dyn Clock,
    time: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = clock.sleep(time) => None,
    }
}

/// The system clock. It uses Tokio's timers, so a test that pauses Tokio's time also pauses this
/// clock.
#[derive(Clone, Copy, Debug)]
pub struct RealClock {
    origin: tokio::time::Instant,
}

impl RealClock {
    /// Creates a clock whose monotonic time starts now.
    #[expect(
        clippy::disallowed_methods,
        reason = "this type wraps the system clock"
    )]
    #[expect(clippy::new_without_default, reason = "reads the machine's clock")]
    pub fn new() -> Self {
        Self {
            origin: tokio::time::Instant::now(),
        }
    }
}

impl Clock for RealClock {
    #[expect(
        clippy::disallowed_methods,
        reason = "this type wraps the system clock"
    )]
    fn now(&self) -> Duration {
        tokio::time::Instant::now().saturating_duration_since(self.origin)
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "this type wraps the system clock"
    )]
    fn wall_ms(&self) -> u64 {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        since.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
    }

    fn cpu_time(&self) -> Option<Duration> {
        crate::system::process_cpu_time()
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        match self.origin.checked_add(at) {
            Some(deadline) => Box::pin(tokio::time::sleep_until(deadline)),
            // The time is beyond what the system's clock can represent.
            None => Box::pin(std::future::pending()),
        }
    }
}

#[cfg(test)]
mod tests;
