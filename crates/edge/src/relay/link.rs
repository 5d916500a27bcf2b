//! A delivery link, which carries all topics that this edge follows at one leader.
//!
//! One task passes incoming messages to the relays' workers, and another sends requests. Neither
//! waits for the other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId, Term};
use fanfare_core::link::{Attach, AttachId, EdgeMessage, LeaderMessage, Live, Redirect};
use fanfare_core::relay::{AttachmentTracker, DelayEstimator};
use fanfare_host::{Cancelled, Clock};
use fanfare_rpc::batch::Batches;
use fanfare_rpc::peer::Peer;
use futures_util::StreamExt as _;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use super::attachment::{Attachment, LinkEnd};
use super::rounds::Credit;
use super::topic::Relay;
use super::{Relays, Work};
use crate::metrics::Metrics;

/// Credit is returned to the leader once this many bytes have accumulated.
const CREDIT_STEP: u64 = 64 << 10;
/// The maximum number of attachments in one message.
const BATCH: usize = 1_000;
/// A link with overdue responses is considered dead after this much silence. A leader sends a
/// digest of its live topics every second.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

/// A delivery link to one leader.
pub(super) struct Link {
    node: NodeId,
    /// True if the leader is this node, so that its timestamps are on our clock.
    own: bool,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    state: Mutex<State>,
    news: Notify,
    given_up: CancellationToken,
}

#[derive(Default)]
struct State {
    over: bool,
    next: u64,
    following: AttachmentTracker<Arc<Relay>>,
    /// The last term in which the node was known to lead each shard.
    terms: BTreeMap<ShardId, Term>,
    /// When the last message arrived.
    received: Duration,
    transit: DelayEstimator,
    attach: Vec<Attach>,
    detach: Vec<AttachId>,
    credit: u64,
}

impl Link {
    /// Opens a link and starts its two tasks.
    pub(super) fn open(relays: &Arc<Relays>, node: NodeId, peer: &Arc<dyn Peer>) -> Arc<Self> {
        let deps = &relays.state.deps;
        let (tx, rx) = mpsc::channel(16);
        let from = peer.deliver(deps.node, rx);
        let state = State {
            received: deps.clock.now(),
            ..State::default()
        };
        let link = Arc::new(Self {
            node,
            own: node == deps.node,
            clock: deps.clock.clone(),
            metrics: deps.metrics.clone(),
            state: Mutex::new(state),
            news: Notify::new(),
            given_up: deps.stop.child_token(),
        });
        let (written, read) = (link.clone(), link.clone());
        let (tasks, relays) = (deps.tracker.without_panic_handler(), relays.clone());
        tasks.spawn_with_callback(link.clone().write(tx), move |done| match done {
            Ok(()) => {}
            Err(_) => written.give_up(),
        });
        let reading = link.clone().read(relays.clone(), from);
        tasks.spawn_with_callback(reading, move |_| read.end(&relays));
        link
    }

    pub(super) fn node(&self) -> NodeId {
        self.node
    }

    /// Returns true once the link has closed.
    pub(super) fn is_over(&self) -> bool {
        self.state.lock().over
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn attachments(&self) -> usize {
        self.state.lock().following.count()
    }

    /// Attaches relays of one shard at their last positions. The node is presumed to lead in `term`.
    /// Returns false if the link has closed.
    pub(super) fn attach(
        self: &Arc<Self>,
        shard: ShardId,
        term: Term,
        relays: &[Arc<Relay>],
        now: Duration,
    ) -> bool {
        let mut state = self.state.lock();
        if state.over {
            return false;
        }
        // A deposed leader may never respond, so the term cannot wait for its response.
        let known = state.terms.entry(shard).or_default();
        *known = term.max(*known);
        for relay in relays {
            let id = AttachId(state.next);
            let link = self.clone();
            let Ok(after) = relay.attach(Attachment { link, id }) else {
                continue;
            };
            state.next += 1;
            let following = &mut state.following;
            following.on_attach_request(id, shard, relay.hash(), relay.clone(), now);
            state.attach.push(Attach {
                id,
                shard,
                topic: relay.topic().clone(),
                after,
            });
        }
        drop(state);
        self.news.notify_one();
        true
    }

    /// Returns the shards whose digests are overdue.
    pub(super) fn silent_shards(&self, now: Duration) -> BTreeSet<ShardId> {
        self.state.lock().following.silent(now)
    }

    /// Returns the shards that another node leads in a newer term, which the linked node may not
    /// know yet.
    pub(super) fn deposed(&self, known_leader: impl Fn(ShardId) -> Redirect) -> Vec<ShardId> {
        let mut deposed = Vec::new();
        self.state.lock().terms.retain(|shard, term| {
            let newer = known_leader(*shard);
            let other = newer.leader.is_some_and(|leader| leader != self.node);
            let over = other && newer.term > *term;
            deposed.extend(over.then_some(*shard));
            !over
        });
        deposed
    }

    /// Returns the attachments that must be renewed.
    pub(super) fn late(&self, now: Duration) -> Vec<AttachId> {
        self.state.lock().following.late(now)
    }

    /// Returns true if nothing has arrived for [`SILENCE_TIMEOUT`].
    pub(super) fn is_quiet(&self, now: Duration) -> bool {
        now.saturating_sub(self.state.lock().received) > SILENCE_TIMEOUT
    }

    /// Closes the link from this side.
    pub(super) fn give_up(&self) {
        self.given_up.cancel();
    }

    /// Ends all attachments of a shard on both sides.
    pub(super) fn drop_shard(&self, shard: ShardId) -> Vec<(AttachId, Arc<Relay>)> {
        let ids = self.state.lock().following.of(shard);
        self.drop_all(ids)
    }

    /// Ends attachments on both sides.
    pub(super) fn drop_all(&self, ids: Vec<AttachId>) -> Vec<(AttachId, Arc<Relay>)> {
        if ids.is_empty() {
            return Vec::new();
        }
        let mut state = self.state.lock();
        let mut gone = Vec::new();
        for id in ids {
            if let Some(relay) = state.following.detach_locally(id) {
                gone.push((id, relay));
                state.detach.push(id);
            }
        }
        drop(state);
        self.news.notify_one();
        gone
    }

    fn next_message(&self) -> Option<EdgeMessage> {
        let mut state = self.state.lock();
        if !state.detach.is_empty() {
            return Some(EdgeMessage::Detach(std::mem::take(&mut state.detach)));
        }
        let State {
            attach, following, ..
        } = &mut *state;
        while !attach.is_empty() {
            let batch = attach.drain(..attach.len().min(BATCH));
            // An attachment that has already ended must not be requested, because the leader would
            // keep it.
            let wanted: Vec<Attach> = batch.filter(|one| following.has(one.id)).collect();
            if !wanted.is_empty() {
                return Some(EdgeMessage::Attach(wanted));
            }
        }
        if state.credit >= CREDIT_STEP {
            return Some(EdgeMessage::Credit(std::mem::take(&mut state.credit)));
        }
        None
    }

    async fn write(self: Arc<Self>, to: mpsc::Sender<EdgeMessage>) {
        loop {
            while let Some(message) = self.next_message() {
                if to.send(message).await.is_err() {
                    return;
                }
            }
            if self.state.lock().over {
                return;
            }
            self.news.notified().await;
        }
    }

    async fn read(self: Arc<Self>, relays: Arc<Relays>, from: Batches<LeaderMessage>) {
        let mut from = from.take_until(Cancelled::new(&self.given_up));
        while let Some(batch) = from.next().await {
            self.take(&relays, batch.into_iter(), self.clock.now());
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Marks the link as closed, and has all its relays attached again.
    fn end(self: &Arc<Self>, relays: &Arc<Relays>) {
        let mut state = self.state.lock();
        state.over = true;
        let following = std::mem::take(&mut state.following);
        drop(state);
        self.news.notify_one();
        for (id, relay) in following.into_all() {
            relays.push(&relay.clone(), Work::Lost(self.clone(), relay, id));
        }
    }

    fn take(
        self: &Arc<Self>,
        relays: &Arc<Relays>,
        messages: impl Iterator<Item = LeaderMessage>,
        now: Duration,
    ) {
        let (mut work, mut wrong) = (Vec::with_capacity(messages.size_hint().0), Vec::new());
        let mut state = self.state.lock();
        state.received = now;
        for message in messages {
            let following = &mut state.following;
            match message {
                LeaderMessage::Attached(attached) => {
                    let relay = match &attached.live {
                        Live::Yes(run) => following.moved(attached.id, run.end(), now),
                        Live::No => following.ended(attached.id),
                    };
                    let link = || self.clone();
                    work.extend(relay.map(|relay| Work::Attached(link(), relay, attached)));
                }
                LeaderMessage::Run(id, run, sent) => {
                    let relay = following.moved(id, run.end(), now);
                    let since = match (self.own, sent) {
                        (_, Duration::ZERO) => now,
                        (true, sent) => sent,
                        (false, sent) => now.saturating_sub(state.transit.took(sent, now)),
                    };
                    match relay {
                        Some(relay) => {
                            let credit = Credit::new(self.clone(), run.cost(), since);
                            work.push(Work::Run(credit, relay, id, run));
                        }
                        // The run was in transit when its attachment ended, so its credit is
                        // returned here.
                        None => state.credit += run.cost(),
                    }
                }
                LeaderMessage::Ended(id, why) => {
                    let relay = following.ended(id);
                    let link = || self.clone();
                    work.extend(relay.map(|relay| Work::Ended(link(), relay, id, why)));
                }
                LeaderMessage::Digest { shard, count, sum } => {
                    relays.attacher.note_heard(shard, now);
                    if following.digest(shard, count, sum, now) {
                        wrong.push(shard);
                    }
                }
            }
        }
        let owes = state.credit >= CREDIT_STEP;
        drop(state);
        if owes {
            self.news.notify_one();
        }
        relays.push_all(work);
        relays.reattach_shards(self, wrong);
    }
}

impl LinkEnd for Link {
    fn detach(&self, id: AttachId) {
        self.drop_all(vec![id]);
    }

    fn credit(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.credit += bytes;
        let enough = state.credit >= CREDIT_STEP;
        drop(state);
        if enough {
            self.news.notify_one();
        }
    }

    fn note_delivery(&self, since: Duration) {
        let took = self.clock.now().saturating_sub(since);
        self.metrics.deliveries.add(took);
    }

    fn leads(&self, shard: ShardId, term: Term) {
        self.state.lock().terms.insert(shard, term);
    }
}
