//! Drives the node's [`Scheduler`], and tells the shards' actors when to propose.

use std::sync::Arc;

use fanfare_core::coalescing::Coalescing;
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

    /// Asks for a turn in the next round, which is passed to `grant`.
    pub(crate) fn request(&self, grant: impl FnOnce(Turn) + Send + 'static) {
        if self.scheduler.lock().request(Box::new(grant)) {
            self.changed.notify_one();
        }
    }

    /// Starts the rounds. This never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = &self.clock;
        let mut coalescing = Coalescing::default();
        loop {
            if coalescing.should_wait() {
                // The drafts that the node has already received get to their shards first.
                tokio::task::yield_now().await;
            }
            let next = self.scheduler.lock().next(clock.now());
            match next {
                Next::Round(round, grants) => {
                    coalescing.record(grants.len());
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
