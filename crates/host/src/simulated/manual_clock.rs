//! A clock for tests that advances only when it is told to.

use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::watch;

use crate::Clock;

/// How long to wait for a timer to be set, in real time.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A clock that advances only when a test tells it to.
#[derive(Clone, Default)]
pub struct ManualClock {
    now: watch::Sender<Duration>,
    /// The deadlines of all timers that were ever set.
    timers: watch::Sender<Vec<Duration>>,
}

impl ManualClock {
    /// Waits until a timer is set to expire `time` from now, and then advances the clock to it.
    pub async fn advance_to_timer(&self, time: Duration) {
        let at = self.now() + time;
        let mut timers = self.timers.subscribe();
        let set = timers.wait_for(|timers| timers.contains(&at));
        let set = tokio::time::timeout(TEST_TIMEOUT, set).await;
        assert!(set.is_ok(), "no timer was set for {at:?}");
        drop(set);
        self.advance(time);
    }

    /// Advances the clock without waiting for a timer.
    pub fn advance(&self, time: Duration) {
        self.now.send_modify(|now| *now += time);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Duration {
        *self.now.borrow()
    }
    fn wall_ms(&self) -> u64 {
        self.now().as_secs() * 1_000
    }
    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        self.timers.send_modify(|timers| timers.push(at));
        let mut now = self.now.subscribe();
        async move { drop(now.wait_for(|now| *now >= at).await) }.boxed()
    }
}
