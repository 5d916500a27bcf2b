//! The task of the pattern relay. It keeps one link to each node that leads shards, and moves a shard
//! to another link when its leader changes.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::ReadError;
use fanfare_core::pattern_link::{FollowUpdate, Followed};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::mpsc;
use tokio_util::sync::PollSender;

use super::PatternRelay;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a search for a shard's leader, and that after a leader has refused the patterns.
const SEARCH_DELAY: Duration = Duration::from_millis(100);
const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of events of one link that are handled together.
const MAX_RECEIVED: usize = 64;

struct Link {
    updates: PollSender<FollowUpdate>,
    events: mpsc::Receiver<Followed>,
}

struct Follower {
    relay: Arc<PatternRelay>,
    links: BTreeMap<NodeId, Link>,
    /// One search for each shard that is not assigned to a link.
    searches: FuturesUnordered<BoxFuture<'static, ShardId>>,
}

pub(super) async fn run(relay: Arc<PatternRelay>) {
    let clock = Arc::clone(&relay.state.deps.clock);
    let mut follower = Follower {
        relay: Arc::clone(&relay),
        links: BTreeMap::new(),
        searches: FuturesUnordered::new(),
    };
    // The relay starts just before its first pattern is added.
    relay.changed.notified().await;
    for shard in relay.state.directory.shards() {
        follower.follow(shard);
    }
    let mut check = clock.tick(CHECK_INTERVAL);
    loop {
        tokio::select! {
            biased;
            () = &mut check => {
                follower.check_links(clock.now());
                check = clock.tick(CHECK_INTERVAL);
            }
            Some(shard) = follower.searches.next() => follower.follow(shard),
            batches = poll_fn(|cx| exchange(&relay, &mut follower.links, cx)) => {
                follower.on_batches(batches, clock.now());
            }
            // The next round sends the change.
            () = relay.changed.notified() => {}
        }
    }
}

/// Sends the updates for which the links have room, and takes the events of every link that has any.
/// An empty batch means that its link has closed.
fn exchange(
    relay: &PatternRelay,
    links: &mut BTreeMap<NodeId, Link>,
    cx: &mut Context<'_>,
) -> Poll<Vec<(NodeId, Vec<Followed>)>> {
    let has_update = |node: NodeId| relay.followed.read().has_update(node);
    let mut batches = Vec::new();
    for (&node, link) in links {
        // If the leader has dropped its end, the events end too.
        while has_update(node) && matches!(link.updates.poll_reserve(cx), Poll::Ready(Ok(()))) {
            let update = relay.followed.write().take_update(node);
            link.updates.send_item(update).ok();
        }
        let mut events = Vec::new();
        let received = link.events.poll_recv_many(cx, &mut events, MAX_RECEIVED);
        if received.is_ready() {
            batches.push((node, events));
        }
    }
    if batches.is_empty() {
        return Poll::Pending;
    }
    Poll::Ready(batches)
}

impl Follower {
    /// Asks the shard's presumed leader for its matches.
    fn follow(&mut self, shard: ShardId) {
        let state = &self.relay.state;
        let known = state.directory.known_leader(shard);
        let peer = known.leader.and_then(|node| state.directory.peer(node));
        let (Some(node), Some(peer)) = (known.leader, peer) else {
            return self.search(shard, SEARCH_DELAY);
        };
        self.links.entry(node).or_insert_with(|| {
            // Each update is already a batch.
            let (updates, receiver) = mpsc::channel(1);
            Link {
                updates: PollSender::new(updates),
                events: peer.follow(receiver),
            }
        });
        let now = state.deps.clock.now();
        (self.relay.followed.write()).follow(shard, node, known.term, now);
    }

    fn search(&self, shard: ShardId, delay: Duration) {
        let state = Arc::clone(&self.relay.state);
        self.searches.push(Box::pin(async move {
            if !delay.is_zero() {
                state.deps.clock.sleep(delay).await;
                state.directory.seek(shard).await;
            }
            shard
        }));
    }

    /// Closes a link, and searches for the leaders of its shards.
    fn close(&mut self, node: NodeId) {
        self.links.remove(&node);
        let shards = self.relay.followed.write().close(node);
        for shard in shards {
            self.search(shard, SEARCH_DELAY);
        }
    }

    fn check_links(&mut self, now: Duration) {
        let known_leader = |shard: ShardId| self.relay.state.directory.known_leader(shard);
        let stale = self.relay.followed.write().tick(now, known_leader);
        for node in stale {
            tracing::debug!(%node, "closing a pattern link that is silent, deposed or unused");
            self.close(node);
        }
    }

    fn on_batches(&mut self, batches: Vec<(NodeId, Vec<Followed>)>, now: Duration) {
        self.note_heard(batches.iter().flat_map(|(_, events)| events), now);
        let (mut closed, mut ended) = (Vec::new(), Vec::new());
        let mut followed = self.relay.followed.write();
        let before = followed.current_through(now);
        for (node, events) in batches {
            closed.extend(events.is_empty().then_some(node));
            for event in events {
                ended.extend(followed.receive(node, event, now));
            }
        }
        let (has_responded, woken) = (
            followed.current_through(now) > before,
            followed.take_woken(),
        );
        drop(followed);

        for number in woken {
            self.relay.wake_subscribers(number);
        }
        if has_responded {
            self.relay.responded.notify_waiters();
        }
        for (shard, why) in ended {
            self.search(shard, self.on_error(shard, why));
        }
        for node in closed {
            self.close(node);
        }
    }

    /// A refusal counts, because the leader would give every other node the same one.
    fn note_heard<'a>(&self, events: impl Iterator<Item = &'a Followed>, now: Duration) {
        let mut heard = self.relay.heard.lock();
        for event in events {
            let shard = match event {
                Followed::Ended {
                    why: ReadError::Reroute(_),
                    ..
                } => continue,
                Followed::Run(run) => run.shard,
                Followed::Start { shard, .. }
                | Followed::Erased { shard, .. }
                | Followed::Ended { shard, .. } => *shard,
            };
            if let Some(at) = heard.get_mut(shard.0 as usize) {
                *at = now;
            }
        }
    }

    /// Records why a node does not serve a shard, and returns the delay before the next attempt.
    fn on_error(&self, shard: ShardId, error: ReadError) -> Duration {
        match error {
            ReadError::Reroute(redirect) => {
                let is_new = self.relay.state.directory.learn(shard, redirect);
                match is_new && redirect.leader.is_some() {
                    true => Duration::ZERO,
                    false => SEARCH_DELAY,
                }
            }
            ReadError::Refused(why) => {
                *self.relay.refusal.lock() = Some(why);
                REFUSAL_DELAY
            }
        }
    }
}
