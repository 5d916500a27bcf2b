//! The fake cluster's side of wildcard subscriptions. Its links search the shards after each entry.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::ReadError;
use fanfare_core::name::TopicPattern;
use fanfare_core::pattern_link::{
    Follow, Followed, MatchRequest, MatchedItem, Matches, ShardPlace,
};
use fanfare_core::shard::Shard;
use fanfare_rpc::peer::Read;
use futures_util::future::{BoxFuture, FutureExt as _, ready};
use tokio::sync::mpsc;

use super::{FakeCluster, Inner};

/// The shards of a link, each with the place that was sent last.
type Places = BTreeMap<ShardId, ShardPlace>;

impl FakeCluster {
    pub(super) fn matching(&self, request: MatchRequest) -> Read<Matches> {
        let cluster = self.clone();
        Box::pin(async move {
            cluster.with(|inner| {
                inner.pages += 1;
                Ok(inner.shards[&request.shard].matching(&request))
            })
        })
    }

    pub(super) fn heads(
        &self,
        node: NodeId,
        shards: Vec<ShardId>,
    ) -> BoxFuture<'static, Vec<Result<ShardPlace, ReadError>>> {
        let head = |shard| self.with(|inner| inner.reads(node, shard).map(Shard::head_place));
        ready(shards.into_iter().map(head).collect()).boxed()
    }

    pub(super) fn follow(
        &self,
        node: NodeId,
        pattern: TopicPattern,
        mut requests: mpsc::Receiver<Follow>,
    ) -> mpsc::Receiver<Followed> {
        let (to_edge, receiver) = mpsc::channel(8);
        let (cluster, inner) = (self.clone(), self.0.lock());
        let (hush, mut applied) = (inner.hush.clone(), inner.applied.subscribe());
        let link = async move {
            let mut second = tokio::time::interval(Duration::from_secs(1));
            let mut places = Places::new();
            loop {
                let (mut events, mut is_tick) = (Vec::new(), false);
                tokio::select! { biased;
                    request = requests.recv() => {
                        let Some(Follow { shard, after }) = request else { return };
                        let head = cluster.with(|inner| inner.reads(node, shard).map(Shard::head_place));
                        let at = head.map(|head| after.unwrap_or(head)).ok();
                        events.extend(at.map(|at| Followed::Start { shard, at }));
                        places.insert(shard, at.unwrap_or_default());
                    }
                    _ = applied.changed() => {}
                    _ = second.tick() => is_tick = true,
                }
                events.extend(cluster.with(|inner| inner.news(node, &pattern, &mut places)));
                events.extend(is_tick.then(|| Followed::Progress(Vec::from_iter(places.clone()))));
                for event in events.into_iter().filter(|_| !hush.is_cancelled()) {
                    to_edge.send(event).await.ok();
                }
            }
        };
        inner
            .tracker
            .spawn(inner.cut.clone().run_until_cancelled_owned(link));
        receiver
    }
}

impl Inner {
    /// Returns the events that take a link to the head of each of its shards.
    fn news(&self, node: NodeId, pattern: &TopicPattern, places: &mut Places) -> Vec<Followed> {
        let mut events = Vec::new();
        for (shard, after) in std::mem::take(places) {
            let state = match self.reads(node, shard) {
                Ok(state) => state,
                Err(why) => {
                    events.push(Followed::Ended { shard, why });
                    continue;
                }
            };
            let Matches {
                items,
                through,
                more,
                ..
            } = state.matching(&MatchRequest {
                shard,
                pattern: pattern.clone(),
                after,
                until: None,
                min_index: 0,
                limit: u32::MAX,
                bytes: u64::MAX,
            });
            let at = state.head_place();
            if more
                || items
                    .iter()
                    .any(|one| matches!(one.item, MatchedItem::Gap(_)))
            {
                events.push(Followed::Start { shard, at });
            } else if !items.is_empty() {
                events.push(Followed::Run {
                    shard,
                    items,
                    through,
                });
            }
            places.insert(shard, at);
        }
        events
    }
}
