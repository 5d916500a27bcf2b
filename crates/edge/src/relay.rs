//! Relays: each topic that this edge reads has one, which follows the topic at its leader, keeps
//! its recent messages (the tail), and writes new ones to the sessions that are up to date.
//!
//! Relays are divided by topic hash among workers. There is one worker, a `RelayActor`, per core.

mod actor;
mod attach;
mod attachment;
mod fetched_state;
mod filter;
mod link;
mod members;
pub(crate) mod reading;
#[cfg(test)]
mod recovery_tests;
mod rounds;
mod run;
mod shared_pages;
#[cfg(test)]
mod tests;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_core::gap::Page;
use fanfare_core::id::ShardId;
use fanfare_core::link::{AttachId, Attached, Ended, Run};
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::LINGER;
use parking_lot::Mutex;
use ractor::ActorRef;

use crate::state::EdgeState;
use reading::Reading;

pub(crate) use actor::supervise;
pub use fetched_state::FetchedState;
pub use filter::{Filter, RunKeys};
pub(crate) use members::{LiveReader, MemberKey};
pub(crate) use run::Block;
pub use run::{EdgeRun, Encoder};
pub(crate) use shared_pages::{Loaded, SharedPages, Sharing};
pub(crate) use topic::{Lease, Relay, not_found};

use attach::Attacher;
use link::Link;
use rounds::{Credit, Update};
use topic::TailBudget;

/// All relays of this edge.
pub(crate) struct Relays {
    workers: Vec<Worker>,
    attacher: Attacher,
    reading: Arc<Reading>,
    state: Arc<EdgeState>,
    room: TailBudget,
    pages: Arc<SharedPages>,
    sweeps: Mutex<Sweeps>,
}

/// Shared pages get the budget of tails, divided by this. It is set aside, because the tails of a
/// busy node use all that they may.
const PAGE_SHARE: u64 = 8;

/// After this long without a sweep, for example in a paused process, links may have gone silent
/// unnoticed. The sweeps then get as long again to find them.
const MAX_SWEEP_PAUSE: Duration = Duration::from_secs(5);

/// When the last sweep ran, and from when on the tails can be trusted.
struct Sweeps {
    last: Duration,
    trusted_from: Duration,
}

/// The relays and inbox of one `RelayActor`. They are kept here so that they survive its failure.
struct Worker {
    rows: Mutex<BTreeMap<TopicName, Arc<Relay>>>,
    inbox: Mutex<Vec<Work>>,
    /// True while a `Kick` is in the actor's mailbox.
    kicked: AtomicBool,
    actor: Mutex<Option<ActorRef<actor::Msg>>>,
}

/// An entry in a worker's inbox. The links' credit bounds the runs, and the number of attachments
/// bounds the rest.
enum Work {
    Attached(Arc<Link>, Arc<Relay>, Attached),
    Run(Credit, Arc<Relay>, AttachId, Run),
    Ended(Arc<Link>, Arc<Relay>, AttachId, Ended),
    /// The link has closed, or its digests were wrong.
    Lost(Arc<Link>, Arc<Relay>, AttachId),
    /// An update of another worker's topic, for the share of its sessions that this worker serves.
    Update(Arc<Relay>, Update),
    /// A page of history that fills a hole in the tail, and the number of pages read before it.
    Page(Arc<Relay>, u32, Result<Page, Refusal>),
}

impl Work {
    fn relay(&self) -> &Relay {
        match self {
            Self::Attached(_, relay, _)
            | Self::Run(_, relay, ..)
            | Self::Ended(_, relay, ..)
            | Self::Lost(_, relay, _)
            | Self::Update(relay, _)
            | Self::Page(relay, ..) => relay,
        }
    }
}

impl Relays {
    /// Creates the relays without their actors, which [`supervise`] starts.
    pub(crate) fn new(state: Arc<EdgeState>, reading: Arc<Reading>, workers: usize) -> Arc<Self> {
        let worker = || Worker {
            rows: Mutex::default(),
            inbox: Mutex::default(),
            kicked: AtomicBool::new(false),
            actor: Mutex::default(),
        };
        let budget = state.config.sessions.tail_bytes;
        let page_budget = budget / PAGE_SHARE;
        Arc::new(Self {
            workers: (0..workers.max(1)).map(|_| worker()).collect(),
            attacher: Attacher::default(),
            pages: SharedPages::new(Arc::clone(&state), Arc::clone(&reading), page_budget),
            reading,
            room: TailBudget::new(budget - page_budget),
            sweeps: Mutex::new(Sweeps {
                last: state.deps.clock.now(),
                trusted_from: Duration::ZERO,
            }),
            state,
        })
    }

    /// Returns the relay of a topic, and creates it if necessary. It is kept for [`LINGER`] after
    /// its last lease is dropped.
    pub(crate) fn lease(self: &Arc<Self>, topic: &TopicName) -> Lease {
        let (hash, workers) = (topic.hash64(), self.workers.len());
        let worker = self.worker_of(hash);
        let mut rows = self.workers[worker].rows.lock();
        if let Some(relay) = rows.get(topic).cloned() {
            let lease = Lease::new(relay.clone());
            drop(rows);
            if relay.revive() {
                self.queue_attach(&relay);
            }
            return lease;
        }
        let relay = Arc::new(Relay::new(topic.clone(), hash, worker, workers));
        rows.insert(topic.clone(), relay.clone());
        let lease = Lease::new(relay.clone());
        drop(rows);
        self.queue_attach(&relay);
        lease
    }

    pub(crate) fn pages(&self) -> &Arc<SharedPages> {
        &self.pages
    }

    fn worker_of(&self, hash: u64) -> usize {
        usize::try_from(hash % self.workers.len() as u64).unwrap_or(0)
    }

    /// Returns the sessions that read a topic. This creates no relay.
    pub(crate) fn live_readers(&self, topic: &TopicName) -> Vec<Arc<dyn LiveReader>> {
        let rows = &self.workers[self.worker_of(topic.hash64())].rows;
        let Some(relay) = rows.lock().get(topic).cloned() else {
            return Vec::new();
        };
        let mut readers = Vec::new();
        for worker in relay.helpers().chain([relay.worker()]) {
            let members = relay.members_of(worker);
            readers.extend(members.iter().filter_map(|member| Some(member.reach()?.1)));
        }
        readers
    }

    /// Drops all tails and shared pages. It yields after each worker, so that other tasks can run.
    pub(crate) async fn clear(&self) {
        self.pages.clear();
        for worker in &self.workers {
            for relay in worker.rows.lock().values() {
                relay.change(&self.room, |topic| topic.clear());
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns true if a live tail is known to be at most a few seconds behind its leader, so that
    /// it cannot contain a message that was deleted long ago (C36).
    pub(crate) fn are_current(&self) -> bool {
        let now = self.state.deps.clock.now();
        let sweeps = self.sweeps.lock();
        (sweeps.trusted_from..sweeps.last + MAX_SWEEP_PAUSE).contains(&now)
    }

    /// Returns the number of relays.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn count(&self) -> usize {
        self.workers
            .iter()
            .map(|worker| worker.rows.lock().len())
            .sum()
    }

    /// Returns the number of subscriptions that the topic's own worker serves.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn readers(self: &Arc<Self>, topic: &TopicName) -> usize {
        let relay = self.lease(topic);
        let members = relay.members_of(relay.worker());
        members.iter().filter_map(|member| member.reach()).count()
    }

    /// Returns the number of attachments on all links.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn attachments(&self) -> usize {
        self.attacher.attachments()
    }

    /// Removes relays that have been unused for [`LINGER`], frees idle tails if memory is scarce,
    /// and checks for silent links.
    pub(crate) fn sweep(self: &Arc<Self>, now: Duration) {
        self.record_sweep(now);
        self.pages.sweep(now);
        self.measure();
        let scarce = self.room.scarce.swap(false, Ordering::Relaxed);
        for worker in &self.workers {
            let mut rows = worker.rows.lock();
            let mut gone = Vec::new();
            rows.retain(|_, relay| {
                let over = relay.is_idle(now, LINGER);
                if over {
                    gone.push(relay.clone());
                } else if scarce {
                    relay.change(&self.room, |topic| topic.make_room(now));
                }
                !over
            });
            drop(rows);
            for relay in gone {
                relay.forget(&self.room);
            }
        }
        for link in self.attacher.links() {
            let (silent, late) = (link.silent_shards(now), link.late(now));
            if link.is_quiet(now) && !(silent.is_empty() && late.is_empty()) {
                // The whole link is silent, but the node may still respond on a new one.
                let shards = u64::try_from(silent.len()).unwrap_or(u64::MAX);
                self.state.deps.metrics.digest_mismatches.add(shards);
                tracing::warn!(leader = %link.node(), "a delivery link does not respond: opening another one");
                link.give_up();
                continue;
            }
            self.reattach_shards(&link, silent);
            for (id, relay) in link.drop_all(late) {
                tracing::debug!(
                    topic = %relay.topic(),
                    leader = %link.node(),
                    "an attachment got no response, or its topic was missing for a long time: attaching again"
                );
                self.push(&relay, Work::Lost(link.clone(), relay.clone(), id));
            }
        }
    }

    /// Attaches relays at the new leader if the directory knows one, whatever the old leader still sends.
    pub(crate) fn leave_deposed_leaders(&self) {
        for link in self.attacher.links() {
            for shard in link.deposed(|shard| self.state.directory.known_leader(shard)) {
                tracing::debug!(%shard, leader = %link.node(), "another node leads now: attaching there");
                for (id, relay) in link.drop_shard(shard) {
                    self.push(&relay, Work::Lost(link.clone(), relay.clone(), id));
                }
            }
        }
    }

    fn record_sweep(&self, now: Duration) {
        let mut sweeps = self.sweeps.lock();
        if now >= sweeps.last + MAX_SWEEP_PAUSE {
            sweeps.trusted_from = now + MAX_SWEEP_PAUSE;
        }
        sweeps.last = now;
    }

    /// Updates the gauges of this edge's memory budgets.
    fn measure(&self) {
        let EdgeState {
            deps,
            config,
            publisher,
            ..
        } = &*self.state;
        let (metrics, session_limits) = (&deps.metrics, &config.sessions);
        let tails = self.room.bytes.load(Ordering::Relaxed);
        metrics.tails.set(tails + self.pages.bytes());
        metrics.tails_budget.set(session_limits.tail_bytes);
        metrics.waiting_budget.set(session_limits.waiting_bytes);
        metrics.publishing.set(publisher.bytes_in_flight() as u64);
        metrics.publishing_budget.set(config.publish.bytes.into());
    }

    /// Queues work for the worker of a relay.
    fn push(&self, relay: &Relay, work: Work) {
        if matches!(work, Work::Lost(..) | Work::Ended(..)) {
            self.state.deps.metrics.reattached.inc();
        }
        self.workers[relay.worker()].push(work);
    }

    /// Queues work with one lock and one wake-up per worker.
    fn push_all(&self, work: Vec<Work>) {
        let mut shares: Vec<Vec<Work>> = self.workers.iter().map(|_| Vec::new()).collect();
        for piece in work {
            if matches!(piece, Work::Lost(..) | Work::Ended(..)) {
                self.state.deps.metrics.reattached.inc();
            }
            shares[piece.relay().worker()].push(piece);
        }
        for (worker, mut share) in self.workers.iter().zip(shares) {
            if !share.is_empty() {
                worker.inbox.lock().append(&mut share);
                worker.kick();
            }
        }
    }

    /// Drops and renews all attachments of these shards on the link.
    fn reattach_shards(&self, link: &Arc<Link>, shards: impl IntoIterator<Item = ShardId>) {
        for shard in shards {
            self.state.deps.metrics.digest_mismatches.inc();
            tracing::warn!(%shard, leader = %link.node(), "a leader's digests do not match, or stopped \
                                                           coming: attaching again");
            for (id, relay) in link.drop_shard(shard) {
                self.push(&relay, Work::Lost(link.clone(), relay.clone(), id));
            }
        }
    }
}

impl Worker {
    fn push(&self, work: Work) {
        self.inbox.lock().push(work);
        self.kick();
    }

    fn kick(&self) {
        if !self.kicked.swap(true, Ordering::AcqRel)
            && let Some(actor) = &*self.actor.lock()
            && actor.cast(actor::Msg::Kick).is_err()
        {
            // The actor has failed. Its replacement kicks itself when it starts.
            self.kicked.store(false, Ordering::Release);
        }
    }
}
