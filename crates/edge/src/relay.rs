//! The edge's end of topics: one relay a topic, a row of one of the RelayActors (one a core, by
//! topic hash). It follows the topic at its leader, keeps its tail and writes to sessions at head.

mod actor;
mod attach;
mod link;
mod members;
mod on;
pub(crate) mod reading;
#[cfg(test)]
mod recovery_tests;
mod rounds;
mod row;
mod run;
#[cfg(test)]
mod tests;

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
pub(crate) use members::{LiveReader, Place};
pub(crate) use row::{Lease, Relay, not_found};
pub(crate) use run::Block;
pub use run::{EdgeRun, Encoder};

use attach::Attacher;
use link::Link;
use rounds::{Credit, News};
use row::TailRoom;

/// All relays of this edge.
pub(crate) struct Relays {
    workers: Vec<Worker>,
    attacher: Attacher,
    reading: Arc<Reading>,
    state: Arc<EdgeState>,
    room: TailRoom,
}

/// One RelayActor's share. Rows and inbox outlive an actor that fails.
struct Worker {
    rows: Mutex<BTreeMap<TopicName, Arc<Relay>>>,
    inbox: Mutex<Vec<Work>>,
    /// A `Kick` is in the mailbox: the inbox will be looked at.
    kicked: AtomicBool,
    actor: Mutex<Option<ActorRef<actor::Msg>>>,
}

/// What a RelayActor has to do. Runs are bounded by the links' credit, all else by attachments.
enum Work {
    Attached(Arc<Link>, Arc<Relay>, Attached),
    Run(Credit, Arc<Relay>, AttachId, Run),
    Ended(Arc<Link>, Arc<Relay>, AttachId, Ended),
    /// The link is gone, or its digests were wrong.
    Lost(Arc<Link>, Arc<Relay>, AttachId),
    /// For those of a crowd that this worker tells; the topic is another one's.
    News(Arc<Relay>, News),
    /// A page to fill a hole with; the number of pages before it.
    Page(Arc<Relay>, u32, Result<Page, Refusal>),
}

impl Work {
    fn relay(&self) -> &Relay {
        match self {
            Self::Attached(_, relay, _)
            | Self::Run(_, relay, ..)
            | Self::Ended(_, relay, ..)
            | Self::Lost(_, relay, _)
            | Self::News(relay, _)
            | Self::Page(relay, ..) => relay,
        }
    }
}

impl Relays {
    /// Relays without actors yet; [`supervise`] starts them.
    pub(crate) fn new(state: Arc<EdgeState>, reading: Arc<Reading>, workers: usize) -> Arc<Self> {
        let worker = || Worker {
            rows: Mutex::default(),
            inbox: Mutex::default(),
            kicked: AtomicBool::new(false),
            actor: Mutex::default(),
        };
        Arc::new(Self {
            workers: (0..workers.max(1)).map(|_| worker()).collect(),
            attacher: Attacher::default(),
            reading,
            room: TailRoom::new(state.config.sessions.tail_bytes),
            state,
        })
    }

    /// The relay of a topic, begun if need be, for as long as the lease is held (and a while).
    pub(crate) fn lease(self: &Arc<Self>, topic: &TopicName) -> Lease {
        let (hash, workers) = (topic.hash64(), self.workers.len());
        let worker = usize::try_from(hash % workers as u64).unwrap_or(0);
        let mut rows = self.workers[worker].rows.lock();
        if let Some(relay) = rows.get(topic).cloned() {
            let lease = Lease::new(relay.clone());
            drop(rows);
            if relay.revive() {
                self.want(&relay);
            }
            return lease;
        }
        let relay = Arc::new(Relay::new(topic.clone(), hash, worker, workers));
        rows.insert(topic.clone(), relay.clone());
        let lease = Lease::new(relay.clone());
        drop(rows);
        self.want(&relay);
        lease
    }

    /// Number of relays.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn count(&self) -> usize {
        self.workers
            .iter()
            .map(|worker| worker.rows.lock().len())
            .sum()
    }

    /// Number of the subscriptions of a topic.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn readers(self: &Arc<Self>, topic: &str) -> usize {
        let relay = self.lease(&topic.parse().unwrap());
        let members = relay.members_of(relay.worker());
        members.iter().filter_map(|member| member.reach()).count()
    }

    /// Number of attachments on all links.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn attachments(&self) -> usize {
        self.attacher.attachments()
    }

    /// Lets go of relays that nobody has used for [`LINGER`], and of idle tails if others lack room;
    /// looks for links that fell silent.
    pub(crate) fn sweep(self: &Arc<Self>, now: Duration) {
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
                // The node may serve another link: on this one it says nothing to anybody.
                let shards = u64::try_from(silent.len()).unwrap_or(u64::MAX);
                self.state.deps.metrics.digest_mismatches.add(shards);
                tracing::warn!(leader = %link.node(), "a delivery link does not respond: opening another one");
                link.give_up();
                continue;
            }
            self.distrust(&link, silent);
            for shard in link.deposed(|shard| self.state.directory.belief(shard)) {
                tracing::debug!(%shard, leader = %link.node(), "another node leads now: attaching there");
                for (id, relay) in link.drop_shard(shard) {
                    self.push(&relay, Work::Lost(link.clone(), relay.clone(), id));
                }
            }
            for (id, relay) in link.drop_all(late) {
                tracing::debug!(topic = %relay.topic(), leader = %link.node(), "an attachment got no answer, \
                                                                                or had no topic for long: \
                                                                                attaching again");
                self.push(&relay, Work::Lost(link.clone(), relay.clone(), id));
            }
        }
    }

    /// Notes how full the bounds to this edge's memory are.
    fn measure(&self) {
        let EdgeState {
            deps,
            config,
            publisher,
            ..
        } = &*self.state;
        let (metrics, most) = (&deps.metrics, &config.sessions);
        metrics.tails.set(self.room.bytes.load(Ordering::Relaxed));
        metrics.tails_budget.set(most.tail_bytes);
        metrics.waiting_budget.set(most.waiting_bytes);
        metrics.publishing.set(publisher.bytes_in_flight() as u64);
        metrics.publishing_budget.set(config.publish.bytes.into());
    }

    /// Hands work to the worker of a relay.
    fn push(&self, relay: &Relay, work: Work) {
        if matches!(work, Work::Lost(..) | Work::Ended(..)) {
            self.state.deps.metrics.reattached.inc();
        }
        self.workers[relay.worker()].push(work);
    }

    /// Hands all of it to the workers of its relays, each its share at once.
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

    /// All attachments of these shards on the link are not to be trusted: they begin again.
    fn distrust(&self, link: &Arc<Link>, shards: impl IntoIterator<Item = ShardId>) {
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
            // The actor is gone; its successor begins with a kick of its own.
            self.kicked.store(false, Ordering::Release);
        }
    }
}
