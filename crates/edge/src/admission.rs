//! The node's admission queue, which drives the state machines of [`fanfare_core::admission`].
//!
//! A task that serves a client is wrapped by [`AdmissionQueue::task`], and then runs in turns. Work
//! that calls a broker also waits for a [`Place`].

mod current;
mod places;
mod turns;

use std::sync::Arc;
use std::time::Duration;

pub use fanfare_core::admission::Class;
use fanfare_core::admission::{Report, Windows};
use fanfare_host::{Clock, Rng};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub(crate) use current::{
    Owner, arrival, continuation, identify, make_urgent, replace_unpaced, set_publisher,
};
pub use current::{checkpoint, on_behalf, set_class, turn_is_over};
pub(crate) use places::Entering;
pub use places::{Place, SessionWait, is_refusal};
use turns::Scheduler;

/// Decides when client work runs. Clones share the same queue.
#[derive(Clone)]
pub struct AdmissionQueue(Arc<Shared>);

struct Shared {
    clock: Arc<dyn Clock>,
    rng: Arc<dyn Rng>,
    stop: CancellationToken,
    scheduler: Scheduler,
    /// This lock is taken before that of the scheduler.
    windows: Mutex<Windows<places::Notifier>>,
    /// Notified when a request begins to wait for a place.
    has_waiters: Notify,
}

impl AdmissionQueue {
    /// Creates the queue, and the future that runs it until `stop` is cancelled.
    pub fn new(
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        stop: CancellationToken,
        election: Duration,
        publish_bytes: u64,
    ) -> (Self, BoxFuture<'static, ()>) {
        let target = fanfare_core::admission::target(election);
        let queue = Self(Arc::new(Shared {
            clock,
            rng,
            stop,
            scheduler: Scheduler::new(),
            windows: Mutex::new(Windows::new(target, publish_bytes)),
            has_waiters: Notify::new(),
        }));
        (queue.clone(), queue.run().boxed())
    }

    async fn run(self) {
        tokio::select! {
            biased;
            () = self.0.stop.cancelled() => {}
            () = self.0.scheduler.run_passes(&*self.0.clock) => {}
            () = self.run_ticks() => {}
        }
        self.0.scheduler.stop(self.0.clock.now());
    }

    /// Describes the time since the previous call.
    pub fn take_report(&self) -> Report {
        let (now, mut windows) = (self.0.clock.now(), self.0.windows.lock());
        windows.take_report(now, &mut self.0.scheduler.turns())
    }
}

#[cfg(test)]
mod tests;
