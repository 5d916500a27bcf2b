//! Tracks which node leads each shard and which nodes have a replica of it.
//!
//! The view gives a first guess, redirects correct it, and a search asks the replicas when both are
//! wrong.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ShardId, Term};
use fanfare_core::link::Redirect;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::{NodeState, ShardRow, View};
use fanfare_rpc::peer::Peer;
use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::broadcast;

use crate::config::EdgeDeps;

/// How long a search for a leader waits for responses.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a search waits for a newer term after it has found a leader.
const SETTLE_TIME: Duration = Duration::from_millis(20);
/// The number of leader changes that a subscriber may lag behind. It learns about missed ones from
/// redirects.
const CHANGES_CAPACITY: usize = 256;

type Search = Shared<BoxFuture<'static, Option<Redirect>>>;

/// Maps topics to shards, and shards to nodes. Its size is bounded by the number of shards.
pub struct Directory {
    deps: EdgeDeps,
    learnt: Mutex<BTreeMap<ShardId, Redirect>>,
    searches: Mutex<BTreeMap<ShardId, Search>>,
    leader_changes: broadcast::Sender<(ShardId, Redirect)>,
}

impl Directory {
    pub fn new(deps: &EdgeDeps) -> Self {
        Self {
            deps: deps.clone(),
            learnt: Mutex::default(),
            searches: Mutex::default(),
            leader_changes: broadcast::Sender::new(CHANGES_CAPACITY),
        }
    }

    /// Returns the shard of a topic, or `None` while the view has no shards.
    pub fn shard_of(&self, topic: &TopicName) -> Option<ShardId> {
        self.deps.view.borrow().shard_of(topic)
    }

    /// Returns all shards of the view.
    pub fn shards(&self) -> Vec<ShardId> {
        let view = self.deps.view.borrow();
        view.shards.iter().map(|row| row.id).collect()
    }

    /// Returns the presumed leader: the last one reported, or else the view's preferred replica, or
    /// else any replica.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        self.known_leader(shard).leader
    }

    /// Like [`leader`](Self::leader), with the term in which it was reported. Term 0 marks a guess.
    pub fn known_leader(&self, shard: ShardId) -> Redirect {
        let learnt = self.learnt.lock().get(&shard).copied().unwrap_or_default();
        let view = self.deps.view.borrow();
        let known = learnt.leader.filter(|node| is_member(&view, *node));
        let guess = || {
            let row = view.shard(shard)?;
            let preferred = row.preferred.filter(|node| is_member(&view, *node));
            preferred.or_else(|| replicas(&view, row).next())
        };
        Redirect {
            leader: known.or_else(guess),
            term: if known.is_some() {
                learnt.term
            } else {
                Term(0)
            },
        }
    }

    /// Records a redirect. Returns false if it is from an older term or adds nothing to the current
    /// one.
    pub fn learn(&self, shard: ShardId, redirect: Redirect) -> bool {
        let mut learnt = self.learnt.lock();
        let known = learnt.get(&shard).copied().unwrap_or_default();
        let named = redirect.leader.is_some() && known.leader.is_none();
        let is_news = redirect.term > known.term || (redirect.term == known.term && named);
        if is_news {
            learnt.insert(shard, redirect);
            drop(learnt);
            // Sending fails only if there is no subscriber.
            self.leader_changes.send((shard, redirect)).ok();
        }
        is_news
    }

    /// Subscribes to changes of leaders.
    pub fn leader_changes(&self) -> broadcast::Receiver<(ShardId, Redirect)> {
        self.leader_changes.subscribe()
    }

    /// Asks the shard's replicas, this node's first, for their leader, and records the one with the
    /// newest term. Returns `None` if none is reported within a second. Concurrent callers share
    /// one search.
    pub async fn seek(self: &Arc<Self>, shard: ShardId) -> Option<Redirect> {
        let search = {
            let mut searches = self.searches.lock();
            let running = searches
                .get(&shard)
                .filter(|search| search.peek().is_none());
            let search = running.cloned().unwrap_or_else(|| {
                let directory = self.clone();
                async move { directory.search(shard).await }
                    .boxed()
                    .shared()
            });
            searches.insert(shard, search.clone());
            search
        };
        search.await
    }

    async fn search(&self, shard: ShardId) -> Option<Redirect> {
        let mut responses: FuturesUnordered<_> = self
            .readers(shard)
            .into_iter()
            .filter_map(|node| self.deps.peers.peer(node))
            .map(|peer| async move { peer.leader(shard).await })
            .collect();
        let mut best: Option<Redirect> = None;
        let mut end = self.deps.clock.sleep(SEARCH_TIMEOUT);
        loop {
            let response = tokio::select! {
                biased;
                response = responses.next() => response,
                () = &mut end => None,
            };
            let Some(response) = response else { break };
            if response.leader.is_none() || best.is_some_and(|best| best.term >= response.term) {
                continue;
            }
            if best.is_none() {
                end = self.deps.clock.sleep(SETTLE_TIME);
            }
            best = Some(response);
        }
        if let Some(best) = best {
            self.learn(shard, best);
        }
        best
    }

    /// Returns the nodes with a replica of the shard: this node, then the leader, then the others.
    pub fn readers(&self, shard: ShardId) -> Vec<NodeId> {
        let leader = self.leader(shard);
        let view = self.deps.view.borrow();
        let Some(row) = view.shard(shard) else {
            return Vec::new();
        };
        let mut nodes: Vec<NodeId> = replicas(&view, row).collect();
        nodes.sort_by_key(|node| (*node != self.deps.node, Some(*node) != leader, *node));
        nodes
    }

    /// Returns the client for a node, if the view contains the node.
    pub fn peer(&self, node: NodeId) -> Option<Arc<dyn Peer>> {
        self.deps.peers.peer(node)
    }
}

fn is_member(view: &View, node: NodeId) -> bool {
    view.nodes
        .get(&node)
        .is_some_and(|node| node.state != NodeState::Gone)
}

fn replicas<'a>(view: &'a View, row: &'a ShardRow) -> impl Iterator<Item = NodeId> + 'a {
    // Replicas that are being moved away are included, because they may lead until they hand over.
    let nodes = row.present().map(|replica| replica.node);
    nodes.filter(|node| is_member(view, *node))
}

/// Returns the refusal of a node that has no view, because it is starting or there is no cluster.
pub(crate) fn no_shards() -> Refusal {
    let why = "this node does not know the cluster's shards yet";
    Refusal::new(Code::NotReady, why).retry_after(1_000)
}

#[cfg(test)]
mod tests;
