//! The task of a pattern relay. It keeps one link to each node that leads shards, and moves a shard
//! to another link when its leader changes.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::ReadError;
use fanfare_core::pattern::MAX_SHARDS;
use fanfare_core::pattern_link::{Follow, Followed};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::mpsc;

use super::PatternRelay;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a search for a shard's leader, and that after a leader has refused the pattern.
const SEARCH_DELAY: Duration = Duration::from_millis(100);
const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The time that connected subscribers have to take a message whose topic is deleted right after it.
const DELETION_DELAY: Duration = Duration::from_millis(200);
/// The maximum number of events of one link that are handled together.
const MAX_RECEIVED: usize = 64;
/// The maximum size of one pattern's tail.
const MAX_TAIL_BYTES: u64 = 8 << 20;
/// The tails of all patterns may use the budget for the tails of topics, divided by this.
const TAIL_SHARE: u64 = 4;

struct Link {
    requests: mpsc::Sender<Follow>,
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
    let shards = relay.state.directory.shards();
    let mut follower = Follower {
        relay,
        links: BTreeMap::new(),
        searches: FuturesUnordered::new(),
    };
    shards.into_iter().for_each(|shard| follower.follow(shard));
    let mut check = clock.sleep(CHECK_INTERVAL);
    loop {
        tokio::select! {
            biased;
            () = &mut check => {
                follower.check_links(clock.now());
                follower.relay.apply_deletions(clock.now());
                check = clock.sleep(CHECK_INTERVAL);
            }
            Some(shard) = follower.searches.next() => follower.follow(shard),
            batches = poll_fn(|cx| receive(&mut follower.links, cx)) => {
                follower.on_batches(batches, clock.now());
            }
        }
    }
}

/// Takes the events of every link that has any. An empty batch means that its link has closed.
fn receive(
    links: &mut BTreeMap<NodeId, Link>,
    cx: &mut Context<'_>,
) -> Poll<Vec<(NodeId, Vec<Followed>)>> {
    let mut batches = Vec::new();
    for (node, link) in links {
        let mut events = Vec::new();
        if link
            .events
            .poll_recv_many(cx, &mut events, MAX_RECEIVED)
            .is_ready()
        {
            batches.push((*node, events));
        }
    }
    match batches.is_empty() {
        true => Poll::Pending,
        false => Poll::Ready(batches),
    }
}

impl Follower {
    /// Asks the shard's presumed leader for its matches.
    fn follow(&mut self, shard: ShardId) {
        let PatternRelay {
            state,
            pattern,
            followed,
            ..
        } = &*self.relay;
        let known = state.directory.known_leader(shard);
        let peer = known.leader.and_then(|node| state.directory.peer(node));
        let (Some(node), Some(peer)) = (known.leader, peer) else {
            return self.search(shard, SEARCH_DELAY);
        };
        let link = self.links.entry(node).or_insert_with(|| {
            let (requests, receiver) = mpsc::channel(MAX_SHARDS);
            let events = peer.follow(pattern.clone(), receiver);
            Link { requests, events }
        });
        let request = followed
            .write()
            .follow(shard, known, state.deps.clock.now());
        if link.requests.try_send(request).is_err() {
            self.close(node);
        }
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
        let mut followed = self.relay.followed.write();
        for shard in followed.shards_at(node) {
            followed.on_ended(node, shard);
            self.search(shard, SEARCH_DELAY);
        }
    }

    fn check_links(&mut self, now: Duration) {
        let PatternRelay {
            state, followed, ..
        } = &*self.relay;
        self.links
            .retain(|node, _| !followed.read().shards_at(*node).is_empty());
        let stale = followed
            .read()
            .stale_leaders(now, |shard| state.directory.known_leader(shard));
        for node in stale {
            let pattern = &self.relay.pattern;
            tracing::debug!(%pattern, %node, "a leader is silent or deposed: following again");
            self.close(node);
        }
    }

    fn on_batches(&mut self, batches: Vec<(NodeId, Vec<Followed>)>, now: Duration) {
        // Trimming comes first, so that subscribers can take even a batch that exceeds the budget.
        let state = &self.relay.state;
        let patterns = state.deps.metrics.patterns.get().max(1);
        let budget = state.config.sessions.tail_bytes / TAIL_SHARE / patterns;
        self.relay
            .followed
            .write()
            .trim(budget.min(MAX_TAIL_BYTES), now);
        let mut must_wake = false;
        for (node, events) in batches {
            if events.is_empty() {
                self.close(node);
            }
            for event in events {
                must_wake |= matches!(event, Followed::Start { .. } | Followed::Run { .. });
                self.on_event(node, event, now);
            }
        }

        self.relay.responded.notify_waiters();
        if must_wake {
            self.relay.wake_subscribers();
        }
    }

    fn on_event(&self, node: NodeId, event: Followed, now: Duration) {
        let mut followed = self.relay.followed.write();
        match event {
            Followed::Start { shard, at } => followed.on_start(node, shard, at, now),
            Followed::Run {
                shard,
                items,
                through,
            } => followed.on_run(node, shard, items, through, now),
            Followed::Progress(places) => {
                for (shard, through) in places {
                    followed.on_run(node, shard, Vec::new(), through, now);
                }
            }
            Followed::Erased { shard, through } => {
                self.relay
                    .deletions
                    .lock()
                    .push((now + DELETION_DELAY, shard, through))
            }
            Followed::Ended { shard, why } => {
                if followed.on_ended(node, shard) {
                    self.search(shard, self.on_error(shard, why));
                }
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
