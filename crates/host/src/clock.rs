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

    /// Completes once `now()` is at least `at`.
    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()>;

    /// Completes after `time`.
    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        self.sleep_until(self.now().saturating_add(time))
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

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep_until(self.origin + at))
    }
}

/// The system clock, sped up by a constant factor. It shortens the waits of tests that run in real
/// time.
///
/// It stands still while the test's thread is stalled, because a short stall on a busy machine
/// would otherwise exceed every timeout.
#[cfg(any(test, feature = "testing"))]
#[derive(Clone, Debug)]
pub struct FastClock {
    real: RealClock,
    speed: u32,
    /// The real time of the last reading, and the value that it returned.
    last: std::sync::Arc<parking_lot::Mutex<(Duration, Duration)>>,
}

#[cfg(any(test, feature = "testing"))]
impl FastClock {
    /// The most real time that counts between two readings. Timers read the clock twice as often.
    const MAX_STEP: Duration = Duration::from_millis(10);

    /// Creates a clock that advances `speed` seconds in each real second.
    pub fn new(speed: u32) -> Self {
        Self {
            real: RealClock::new(),
            speed,
            last: std::sync::Arc::default(),
        }
    }
}

#[cfg(any(test, feature = "testing"))]
impl Clock for FastClock {
    fn now(&self) -> Duration {
        let mut last = self.last.lock();
        let real = self.real.now();
        let step = real.saturating_sub(last.0).min(Self::MAX_STEP);
        let now = last.1 + step * self.speed;
        *last = (real, now);
        now
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms()
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        let clock = self.clone();
        Box::pin(async move {
            // Like Tokio's timers, an expired one must yield sometimes.
            tokio::task::coop::consume_budget().await;
            loop {
                let left = at.saturating_sub(clock.now());
                if left.is_zero() {
                    return;
                }
                let step = (left / clock.speed.max(1)).min(Self::MAX_STEP / 2);
                clock.real.sleep(step).await;
            }
        })
    }
}
