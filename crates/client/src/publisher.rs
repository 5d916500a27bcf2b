//! A publisher: drafts in, one outcome each, in order on one publish stream, over as many
//! connections as it takes. Its task runs until it is dropped and all drafts have their outcome.

mod lane;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::message::{Draft, Key};
use fanfare_protocol::json::ack::Acked;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::chain::Chain;
use crate::endpoint::{Address, Endpoints};
use crate::line::{Detour, Via};
use crate::machine::Machine;
use crate::outbox::{Patience, PublishError, too_large};
use crate::pending::{Drafts, Pending, Teller};
use crate::tokens::{Interest, Need, Store};
use crate::trouble::Trouble;
use lane::Lane;

/// What is wanted of a publisher.
#[derive(Clone, Debug)]
pub struct PublishOptions {
    pub via: Via,
    /// Most drafts without an outcome, 1–1024; then taking stops. Default: 256.
    pub in_flight: usize,
    pub patience: Patience,
    /// A drawn key for each draft that has none, so that it can be sent again. Default: true.
    pub keys: bool,
}

impl Default for PublishOptions {
    fn default() -> Self {
        Self {
            via: Via::Grpc,
            in_flight: 256,
            patience: Patience::default(),
            keys: true,
        }
    }
}

/// A draft on its way to the task.
pub(crate) struct Job {
    draft: Draft,
    teller: Teller,
    interest: Interest,
    /// The login during which it was published.
    login: u64,
    /// Since when its timeout runs.
    pub(crate) submitted: Duration,
}

impl Job {
    /// It cannot be queued.
    pub(crate) fn fail(self, error: PublishError) {
        self.teller.tell(Err(error), true);
    }
}

/// What a publisher shares with its task.
struct Setup {
    machine: Machine,
    endpoints: Endpoints,
    options: PublishOptions,
    detour: Detour,
    tokens: Arc<Store>,
    trouble: Arc<Trouble>,
}

impl Setup {
    fn addresses(&self) -> &[Address] {
        self.endpoints.speaking(self.options.via == Via::Grpc)
    }
}

/// Takes drafts. Dropping it lets what was taken come to its end.
pub struct Publisher {
    setup: Arc<Setup>,
    jobs: Mutex<mpsc::Sender<Job>>,
    pub(crate) drafts: Arc<Drafts>,
}

impl Publisher {
    /// Starts a publisher on the machine's tasks.
    pub fn start(machine: Machine, endpoints: Endpoints, options: PublishOptions) -> Self {
        let tokens = Store::of(&machine);
        Self::start_with(machine, endpoints, options, Detour::default(), tokens)
    }

    pub(crate) fn start_with(
        machine: Machine,
        endpoints: Endpoints,
        options: PublishOptions,
        detour: Detour,
        tokens: Arc<Store>,
    ) -> Self {
        let setup = Arc::new(Setup {
            machine,
            endpoints,
            options,
            detour,
            tokens,
            trouble: Arc::default(),
        });
        Self {
            jobs: Mutex::new(Lane::spawn(&setup)),
            setup,
            drafts: Arc::default(),
        }
    }

    /// Whether drafts are sent, once a node has answered, until they are acked, refused, or too old for
    /// their keys: nothing is given up that may pass. When that ends, patience begins. Meanwhile a draft whose
    /// outcome is unknown does not stop the later ones of its topic, so check every outcome.
    pub fn insist(&self, insists: bool) {
        self.setup.trouble.insist(insists);
    }

    /// Why the last sending was not acked; `None` once one is.
    pub fn trouble(&self) -> Option<String> {
        self.setup.trouble.why()
    }

    /// Sendings after the first one of a draft. It grows before such a sending leaves, so a draft
    /// whose whole life saw one number was sent once.
    pub fn sent_again(&self) -> u64 {
        self.setup.trouble.sent_again.load(Ordering::Acquire)
    }

    /// Drafts that were placed behind a later one of their topic. It stays 0 but with nodes of an older release,
    /// which do not keep those back that are behind one they refuse.
    pub fn overtaken(&self) -> u64 {
        self.setup.trouble.overtaken.load(Ordering::Acquire)
    }

    /// Hands a draft over, in order. Waits only while too many have no outcome. It fails with `earlier_failed`, once, if
    /// an earlier draft of the topic timed out and neither its [`Pending`] nor [`flush`](Self::flush) has reported that.
    pub async fn submit(&self, draft: Draft) -> Result<Pending, PublishError> {
        let chain = self.drafts.chains.next(&draft.topic)?;
        let (login, now) = (self.setup.tokens.login(), self.setup.machine.clock.now());
        // Taken once there is room: a draft that waits for it without being polled would keep `close` waiting.
        let room = self.room().await?;
        let (job, pending) = self.take(draft, chain, login, now);
        if let Some(job) = job {
            room.send(job);
        }
        Ok(pending)
    }

    /// Waits until the task can take a draft. The task is started again if it has panicked, or if the runtime that it ran
    /// on is gone.
    pub(crate) async fn room(&self) -> Result<mpsc::OwnedPermit<Job>, PublishError> {
        let jobs = {
            let mut jobs = self.jobs.lock();
            if jobs.is_closed() && !self.setup.trouble.halt.is_cancelled() {
                *jobs = Lane::spawn(&self.setup);
            }
            jobs.clone()
        };
        jobs.reserve_owned()
            .await
            .map_err(|_| match self.setup.trouble.halt.is_cancelled() {
                true => PublishError::Ended,
                false => {
                    PublishError::Unreachable("the task that publishes has stopped".to_owned())
                }
            })
    }

    /// Counts a draft as taken. There is no job if it has failed already.
    pub(crate) fn take(
        &self,
        mut draft: Draft,
        chain: Arc<Chain>,
        login: u64,
        submitted: Duration,
    ) -> (Option<Job>, Pending) {
        if draft.key.is_none() && self.setup.options.keys {
            draft.key = Key::new(Bytes::from(self.setup.machine.draw_uuid())).ok();
        }
        let (teller, pending) = self.drafts.take(draft.key.clone(), chain);
        if let Some(refused) = too_large(&draft) {
            teller.tell(Err(refused), false);
            return (None, pending);
        }
        let job = Job {
            interest: self.setup.tokens.interest(&draft.topic, Need::Request),
            draft,
            teller,
            login,
            submitted,
        };
        (Some(job), pending)
    }

    /// Publishes a draft and waits for its outcome.
    pub async fn publish(&self, draft: Draft) -> Result<Acked, PublishError> {
        self.submit(draft).await?.outcome().await
    }

    /// How many drafts have no outcome.
    pub fn pending(&self) -> usize {
        self.drafts.open.len()
    }

    /// Waits until every draft taken so far has its outcome. An error is the first failure since the last
    /// flush of which nobody heard: its [`Pending`] was dropped.
    pub async fn flush(&self) -> Result<(), PublishError> {
        self.drafts.open.earlier().await;
        self.drafts.take_unheard().map_or(Ok(()), Err)
    }

    /// Connects now, if it waits before it does that, and asks for a token again if it waits for one.
    pub fn retry(&self) {
        self.setup.tokens.retry();
        self.setup.trouble.hurry.notify_one();
    }

    /// Gives the drafts so much time for their outcomes and ends. What was sent by then is `Unknown`, what was
    /// not placed is `Ended`.
    pub async fn close(&self, within: Duration) {
        tokio::select! { biased;
            () = self.drafts.open.earlier() => {}
            () = self.setup.machine.clock.sleep(within) => {}
        }
        self.setup.trouble.halt.cancel();
        self.drafts.open.earlier().await;
    }
}

#[cfg(test)]
mod tests;
