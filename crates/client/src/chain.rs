//! Consecutive messages of one topic. Once one of them is missing, the later ones must not be
//! published, or readers would get a stream with a hole and no gap to report it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use fanfare_types::name::TopicName;
use parking_lot::Mutex;

use crate::draft_queue::{PublishError, Report, earlier_failed};
use crate::operations::Operations;

/// Failures that the application has not seen are remembered for about this many topics.
const MAX_BROKEN: usize = 10_000;

/// Receives the outcome of each message of a chain, on the publisher's task.
type Listener = Box<dyn Fn(&Report) + Send + Sync>;

/// A sequence of messages in which a failure stops the later ones.
#[derive(Default)]
pub(crate) struct Chain {
    /// If true, any failure breaks the chain. If false, an invalid message fails without breaking
    /// it.
    pub(crate) is_strict: bool,
    /// Its messages that have no outcome.
    pub(crate) open: Arc<Operations>,
    /// The failure that broke it.
    failure: OnceLock<PublishError>,
    /// The application has seen that it is broken.
    seen: AtomicBool,
    /// A message was refused for lack of room.
    overflowed: AtomicBool,
    listener: Option<Listener>,
}

impl Chain {
    pub(crate) fn strict() -> Self {
        Self {
            is_strict: true,
            ..Self::default()
        }
    }

    /// Creates a strict chain whose listener is responsible for reporting its failures.
    pub(crate) fn with_listener(listener: impl Fn(&Report) + Send + Sync + 'static) -> Self {
        Self {
            listener: Some(Box::new(listener)),
            ..Self::strict()
        }
    }

    /// Records the outcome of a message. `leaves_hole` means that a failure is not its own fault.
    pub(crate) fn on_report(&self, report: &Report, leaves_hole: bool) {
        if let Err(error) = report
            && (leaves_hole || self.is_strict)
        {
            self.on_broken(error);
        }
        if let Some(listener) = &self.listener {
            listener(report);
        }
    }

    /// Returns whether its writer has told the application of its failure, so that `flush` need not.
    pub(crate) fn is_reported_by_writer(&self) -> bool {
        self.listener.is_some() || (self.is_strict && self.is_seen())
    }

    pub(crate) fn failure(&self) -> Option<&PublishError> {
        self.failure.get()
    }

    pub(crate) fn on_broken(&self, error: &PublishError) {
        self.failure.get_or_init(|| error.clone());
    }

    /// Records that the application has seen a failure of one of its messages.
    pub(crate) fn on_seen(&self) {
        if self.failure().is_some() {
            self.seen.store(true, Ordering::SeqCst);
        }
    }

    pub(crate) fn is_seen(&self) -> bool {
        self.seen.load(Ordering::SeqCst)
    }

    /// Returns whether a message has to be refused for lack of room. After one refusal, further
    /// messages are refused until all earlier ones have completed. Otherwise an ack in the middle
    /// of a burst would let a later message through.
    pub(crate) fn overflows(&self, is_full: bool) -> bool {
        let still_overflowing = self.overflowed.load(Ordering::SeqCst) && self.open.len() > 0;
        self.overflowed
            .store(is_full || still_overflowing, Ordering::SeqCst);
        is_full || still_overflowing
    }
}

/// The chain that the next message of each topic joins.
#[derive(Default)]
pub(crate) struct Chains(Mutex<HashMap<TopicName, Arc<Chain>>>);

impl Chains {
    /// Returns the chain for the next message. If the topic's chain is broken and the application
    /// has not seen that, returns the error instead. The next call then starts a new chain.
    pub(crate) fn for_next_message(&self, topic: &TopicName) -> Result<Arc<Chain>, PublishError> {
        let mut chains = self.0.lock();
        if let Some(chain) = chains.get(topic) {
            let Some(failure) = chain.failure() else {
                return Ok(chain.clone());
            };
            if !chain.seen.swap(true, Ordering::SeqCst) {
                return Err(PublishError::Refused(earlier_failed(failure)));
            }
        }
        if chains.len() == chains.capacity() {
            let mut broken = 0;
            chains.retain(|_, chain| {
                let is_unseen = chain.failure().is_some() && !chain.is_seen();
                broken += usize::from(is_unseen);
                Arc::strong_count(chain) > 1 || (is_unseen && broken <= MAX_BROKEN)
            });
            // Doubling the capacity keeps these sweeps rare.
            let kept = chains.len();
            chains.reserve(kept);
        }
        let chain = Arc::<Chain>::default();
        chains.insert(topic.clone(), chain.clone());
        Ok(chain)
    }
}
