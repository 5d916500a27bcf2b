//! Drives the node's [`Scheduler`], and tells the shards' actors when to propose.

use std::sync::Arc;

use fanfare_core::leader::{Next, RoundId, Scheduler};
use fanfare_host::Clock;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Gives a turn to the shard that asked for it.
type Grant = Box<dyn FnOnce(Turn) + Send>;

/// The proposal rounds of the shards that this node leads.
pub(crate) struct Rounds {
    scheduler: Mutex<Scheduler<Grant>>,
    changed: Notify,
    clock: Arc<dyn Clock>,
}

/// A shard's part in a round. Dropping it ends the turn.
pub(crate) struct Turn {
    rounds: Arc<Rounds>,
    round: RoundId,
}

impl Rounds {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            scheduler: Mutex::default(),
            changed: Notify::new(),
            clock,
        }
    }

    /// Returns a turn if a round may start at once. Otherwise the turn is passed to `grant` later.
    pub(crate) fn request(
        self: &Arc<Self>,
        grant: impl FnOnce(Turn) + Send + 'static,
    ) -> Option<Turn> {
        let (now, is_cpu_busy) = (self.clock.now(), self.clock.is_cpu_busy());
        let mut scheduler = self.scheduler.lock();
        if let Some(round) = scheduler.start_at_once(now, is_cpu_busy) {
            let rounds = Arc::clone(self);
            return Some(Turn { rounds, round });
        }
        if scheduler.request(Box::new(grant)) {
            self.changed.notify_one();
        }
        None
    }

    /// Starts the rounds that have had to wait. This never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = &self.clock;
        loop {
            let is_cpu_busy = clock.is_cpu_busy();
            if self.scheduler.lock().should_gather(is_cpu_busy) {
                // The drafts that the node has already received get to their shards first.
                tokio::task::yield_now().await;
            }
            let next = self.scheduler.lock().next(clock.now(), is_cpu_busy);
            match next {
                Next::Round(round, grants) => {
                    for grant in grants {
                        let rounds = Arc::clone(&self);
                        grant(Turn { rounds, round });
                    }
                    // Nobody is waiting, so the next request sends a notification.
                    self.changed.notified().await;
                }
                Next::WaitUntil(deadline) => tokio::select! { biased;
                    () = self.changed.notified() => {}
                    () = clock.sleep_until(deadline) => {}
                },
                Next::Idle => self.changed.notified().await,
            }
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let now = self.rounds.clock.now();
        if self.rounds.scheduler.lock().end_turn(self.round, now) {
            self.rounds.changed.notify_one();
        }
    }
}
