//! The task that drives [`Publishing`], and sends its requests over one publish link per leader.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Outcome;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::lasting::Request;
use fanfare_core::link::{PublishReply, PublishRequest, Redirect, Verdict};
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::publishing::{Effect, Publishing, StreamId, Ticket};
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_rpc::peer::PUBLISH_QUEUE;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::budget::BytePermit;
use super::in_flight::InFlight;
use crate::admission::Place;
use crate::config::EdgeDeps;
use crate::directory::Directory;

/// A link is replaced if nothing has arrived on it for this long after a message was sent, although
/// its node is still reported as the leader.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The channel for a message's result.
pub(super) type Reply = oneshot::Sender<Result<Receipt, Refusal>>;

/// A message's entry in its stream's [`InFlight`].
struct Sending {
    of: Arc<InFlight>,
    topic: TopicName,
    number: u64,
}

/// An event for the dispatcher.
pub(super) enum Input {
    Submit {
        stream: StreamId,
        /// The stream's messages in flight, and this one's number among them.
        among: (Arc<InFlight>, u64),
        shard: ShardId,
        draft: Box<Draft>,
        deadline: Duration,
        room: BytePermit,
        place: Option<Place>,
        reply: Option<Reply>,
        /// True if the message must not overtake the previous one of its topic.
        in_order: bool,
    },
    Close(StreamId),
    Verdicts {
        node: NodeId,
        link: u64,
        responses: Vec<PublishReply>,
    },
    LinkLost {
        node: NodeId,
        link: u64,
    },
    LeaderFound {
        shard: ShardId,
        leader: Option<Redirect>,
    },
}

/// The dispatcher's queue. It needs no limit of its own: a message holds a permit, a verdict or a
/// lost link responds to a request, and a closed stream was a client's request.
#[derive(Default)]
pub(super) struct Inbox {
    waiting: Mutex<Waiting>,
    wake: Notify,
    /// The latest result of [`Publishing::leaderless_shards`].
    leaderless: Mutex<Vec<ShardId>>,
    /// Notified when a shard gains, changes or loses its leader.
    pub(super) leaders_changed: Notify,
}

#[derive(Default)]
struct Waiting {
    inputs: Vec<Input>,
    /// True once the dispatcher has stopped. Further inputs are dropped, which notifies their
    /// senders.
    over: bool,
}

impl Inbox {
    pub(super) fn is_leaderless(&self, shard: ShardId) -> bool {
        self.leaderless.lock().binary_search(&shard).is_ok()
    }

    fn set_leaderless(&self, shards: Vec<ShardId>) {
        let mut leaderless = self.leaderless.lock();
        if *leaderless != shards {
            *leaderless = shards;
            self.leaders_changed.notify_waiters();
        }
    }

    pub(super) fn put(&self, input: Input) {
        let mut waiting = self.waiting.lock();
        if !waiting.over {
            waiting.inputs.push(input);
            drop(waiting);
            self.wake.notify_one();
        }
    }
}

/// Runs until the node stops, and then completes everything in flight.
pub(super) async fn run(deps: EdgeDeps, directory: Arc<Directory>, inbox: Arc<Inbox>) {
    let stop = deps.stop.clone();
    let mut leader_changes = directory.leader_changes();
    let mut dispatcher = Dispatcher {
        deps,
        directory,
        inbox: inbox.clone(),
        publishing: Publishing::default(),
        replies: HashMap::default(),
        links: BTreeMap::new(),
        links_opened: 0,
        congested: FuturesUnordered::new(),
    };
    let mut timer: Option<(Duration, BoxFuture<'static, ()>)> = None;
    loop {
        let inputs = std::mem::take(&mut inbox.waiting.lock().inputs);
        let now = dispatcher.deps.clock.now();
        for input in inputs {
            dispatcher.take(now, input);
        }
        dispatcher.publishing.tick(now);
        dispatcher.perform();
        inbox.set_leaderless(dispatcher.publishing.leaderless_shards().collect());
        let wake = dispatcher.publishing.next_wake();
        match (wake, &timer) {
            (Some(at), Some((set, _))) if *set <= at => {}
            (Some(at), _) => timer = Some((at, dispatcher.deps.clock.sleep_until(at))),
            (None, _) => timer = None,
        }
        let alarm = async {
            match &mut timer {
                Some((_, sleep)) => sleep.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = inbox.wake.notified() => {}
            Some(node) = dispatcher.congested.next() => dispatcher.relieve(node),
            change = leader_changes.recv() => match change {
                Ok((shard, redirect)) => {
                    let now = dispatcher.deps.clock.now();
                    dispatcher.publishing.leader(now, shard, Some(redirect));
                    inbox.leaders_changed.notify_waiters();
                }
                // A former leader may never send the redirect that would replace a missed change.
                Err(RecvError::Lagged(_)) => {
                    let Dispatcher { deps, directory, publishing, .. } = &mut dispatcher;
                    for shard in directory.shards() {
                        publishing.leader(deps.clock.now(), shard, Some(directory.known_leader(shard)));
                    }
                }
                Err(RecvError::Closed) => break,
            },
            () = alarm => timer = None,
        }
    }
    dispatcher.end();
}

struct Dispatcher {
    deps: EdgeDeps,
    directory: Arc<Directory>,
    inbox: Arc<Inbox>,
    publishing: Publishing,
    replies: HashMap<Ticket, Waiter>,
    links: BTreeMap<NodeId, Link>,
    links_opened: u64,
    /// One future for each full link, which completes once the link has room.
    congested: FuturesUnordered<BoxFuture<'static, NodeId>>,
}

/// A message in flight.
struct Waiter {
    since: Duration,
    sending: Sending,
    /// Released together with the result.
    _room: BytePermit,
    place: Option<Place>,
    reply: Option<Reply>,
}

struct Link {
    id: u64,
    drafts: mpsc::Sender<PublishRequest>,
    full: bool,
    /// When the first message was sent after the link's last response.
    pending_since: Option<Duration>,
    given_up: CancellationToken,
}

impl Dispatcher {
    fn take(&mut self, now: Duration, input: Input) {
        match input {
            Input::Submit {
                stream,
                among: (of, number),
                shard,
                draft,
                deadline,
                room,
                place,
                reply,
                in_order,
            } => {
                let topic = draft.topic.clone();
                let publishing = &mut self.publishing;
                let ticket = publishing.submit(now, stream, shard, *draft, deadline, in_order);
                if publishing.awaits_burst(shard) && self.is_ephemeral(&topic) {
                    self.publishing.expedite(shard);
                }
                self.deps.metrics.drafts.inc();
                let waiter = Waiter {
                    since: now,
                    sending: Sending { of, topic, number },
                    _room: room,
                    place,
                    reply,
                };
                self.replies.insert(ticket, waiter);
            }
            Input::Close(stream) => self.publishing.close(stream),
            Input::Verdicts {
                node,
                link,
                responses,
            } => {
                if let Some(open) = self.links.get_mut(&node).filter(|open| open.id == link) {
                    open.pending_since = None;
                }
                for response in responses {
                    self.inform_directory(&response);
                    self.publishing.on_response(now, response);
                }
            }
            Input::LinkLost { node, link } => {
                if self.links.get(&node).is_some_and(|open| open.id == link) {
                    self.lose(node);
                }
            }
            Input::LeaderFound { shard, leader } => {
                if let Some(node) = leader.and_then(|found| found.leader) {
                    self.give_up_silent(now, node);
                }
                self.publishing.leader(now, shard, leader);
            }
        }
    }

    fn inform_directory(&self, response: &PublishReply) {
        match (&response.verdict, self.publishing.shard_of(response.seq)) {
            (Verdict::Reroute(redirect), Some(shard)) => {
                self.directory.learn(shard, *redirect);
            }
            (Verdict::Refused(why), Some(shard)) => self.directory.on_refusal(shard, why),
            (Verdict::Placed(_), _) | (_, None) => {}
        }
    }

    fn is_ephemeral(&self, topic: &TopicName) -> bool {
        let view = self.deps.view.borrow();
        view.rules.resolve(topic, &RuleLayer::default()).class == Class::Ephemeral
    }

    /// Performs the effects of `Publishing` until there are no more.
    fn perform(&mut self) {
        loop {
            let effects: Vec<Effect> = self.publishing.effects().collect();
            let nodes: Vec<NodeId> = self.publishing.nodes().collect();
            let mut moved = !effects.is_empty();
            for effect in effects {
                match effect {
                    Effect::Respond(ticket, result) => self.respond(ticket, result),
                    Effect::FindLeader {
                        shard,
                        bypass_cache,
                    } => self.seek(shard, bypass_cache),
                }
            }
            for node in nodes {
                moved |= self.fill(node);
            }
            if !moved {
                return;
            }
        }
    }

    fn respond(&mut self, ticket: Ticket, result: Result<Receipt, Refusal>) {
        let metrics = &self.deps.metrics;
        metrics.drafts.dec();
        match result.as_ref().map_err(|refusal| refusal.outcome) {
            Ok(_) => metrics.acked.inc(),
            Err(Outcome::Unknown) => metrics.unknown.inc(),
            Err(Outcome::NotPlaced | Outcome::None) => metrics.refused.inc(),
        }
        if let Err(refusal) = &result {
            metrics.recent_refusals.note(Request::Publish, refusal);
            metrics.quota_refusals.note(refusal);
        }
        let mut waiter = self.replies.remove(&ticket);
        if let Some(waiter) = &mut waiter {
            // This is recorded before the reply, because the publisher may then send its next
            // message.
            let Sending { of, topic, number } = &waiter.sending;
            of.on_response(topic, *number, result.is_ok(), waiter.reply.is_some());
            let now = self.deps.clock.now();
            let took = now.saturating_sub(waiter.since);
            if result.is_ok() {
                metrics.acks.add(took);
            }
            // A quick refusal says nothing about the leader's queue.
            let counts = result.is_ok() || took >= Publishing::LEADER_SILENCE_TIMEOUT;
            if let Some(place) = waiter.place.take().filter(|_| counts) {
                place.finish_at(now, result.is_ok());
            }
        }
        match waiter.as_mut().and_then(|waiter| waiter.reply.take()) {
            // The publisher may have stopped waiting.
            Some(reply) => drop(reply.send(result)),
            None => {
                if let Err(refusal) = result {
                    tracing::debug!(code = %refusal.code, "a message with `ack=none` was not stored");
                }
            }
        }
    }

    fn seek(&mut self, shard: ShardId, bypass_cache: bool) {
        let known = self.directory.known_leader(shard);
        if !bypass_cache && known.leader.is_some() {
            let now = self.deps.clock.now();
            self.publishing.leader(now, shard, Some(known));
            return;
        }
        self.deps.metrics.leader_searches.inc();
        let (directory, inbox) = (self.directory.clone(), self.inbox.clone());
        let tasks = self.deps.tracker.without_panic_handler();
        tasks.spawn_with_callback(async move { directory.seek(shard).await }, move |leader| {
            let leader = leader.unwrap_or(None);
            inbox.put(Input::LeaderFound { shard, leader });
        });
    }

    /// Moves requests into a node's link while it has room. Returns true if anything changed.
    fn fill(&mut self, node: NodeId) -> bool {
        let now = self.deps.clock.now();
        if !self.links.contains_key(&node) && !self.open(node) {
            self.publishing.link_lost(now, node);
            return true;
        }
        let Some(link) = self.links.get_mut(&node).filter(|link| !link.full) else {
            return false;
        };
        let mut moved = false;
        let pending = self.publishing.len();
        let lost = loop {
            match link.drafts.try_reserve() {
                Ok(room) => match self.publishing.take(now, node) {
                    Some(request) => {
                        room.send(request);
                        link.pending_since.get_or_insert(now);
                        moved = true;
                    }
                    None => break false,
                },
                Err(TrySendError::Full(())) => {
                    link.full = true;
                    let drafts = link.drafts.clone();
                    self.congested.push(Box::pin(async move {
                        // The link is tried again whether it has room or has closed.
                        drafts.reserve().await.map(drop).ok();
                        node
                    }));
                    break false;
                }
                Err(TrySendError::Closed(())) => break true,
            }
        };
        if lost {
            self.lose(node);
        }
        // `take` may also have refused messages, whose results are now pending.
        moved || lost || self.publishing.len() < pending
    }

    fn relieve(&mut self, node: NodeId) {
        if let Some(link) = self.links.get_mut(&node) {
            link.full = false;
        }
    }

    /// Opens the link to a node. Returns false if the view has no such node.
    fn open(&mut self, node: NodeId) -> bool {
        let Some(peer) = self.directory.peer(node) else {
            return false;
        };
        let (drafts, requests) = mpsc::channel(PUBLISH_QUEUE);
        let mut verdicts = peer.publish(requests);
        self.links_opened += 1;
        let link = self.links_opened;
        let (inbox, end) = (self.inbox.clone(), self.inbox.clone());
        let given_up = CancellationToken::new();
        let reading = async move {
            let mut batch = Vec::new();
            while verdicts.recv_many(&mut batch, PUBLISH_QUEUE).await > 0 {
                let responses = std::mem::take(&mut batch);
                inbox.put(Input::Verdicts {
                    node,
                    link,
                    responses,
                });
            }
        };
        let reading = given_up.clone().run_until_cancelled_owned(reading);
        let tasks = self.deps.tracker.without_panic_handler();
        tasks.spawn_with_callback(reading, move |_| end.put(Input::LinkLost { node, link }));
        self.links.insert(
            node,
            Link {
                id: link,
                drafts,
                full: false,
                pending_since: None,
                given_up,
            },
        );
        true
    }

    /// Replaces the link to a reported leader if it is silent for all shards. A new link may work.
    fn give_up_silent(&mut self, now: Duration, node: NodeId) {
        let silent = |link: &&Link| {
            link.pending_since
                .is_some_and(|since| now >= since + SILENCE_TIMEOUT)
        };
        if let Some(link) = self.links.get(&node).filter(silent) {
            link.given_up.cancel();
            tracing::warn!(%node, "a publish link does not respond: opening another one");
            self.lose(node);
        }
    }

    fn lose(&mut self, node: NodeId) {
        self.links.remove(&node);
        self.deps.metrics.publish_links_lost.inc();
        tracing::debug!(%node, "a publish link ended");
        self.publishing.link_lost(self.deps.clock.now(), node);
    }

    /// Completes every message, including those still in the inbox.
    fn end(mut self) {
        let inputs = {
            let mut waiting = self.inbox.waiting.lock();
            waiting.over = true;
            std::mem::take(&mut waiting.inputs)
        };
        for input in inputs {
            self.take(self.deps.clock.now(), input);
        }
        self.publishing.end();
        let effects: Vec<Effect> = self.publishing.effects().collect();
        for effect in effects {
            if let Effect::Respond(ticket, result) = effect {
                self.respond(ticket, result);
            }
        }
    }
}
