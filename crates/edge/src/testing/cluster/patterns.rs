//! The fake cluster's side of wildcard subscriptions. Its links search the shards after each entry.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::ReadError;
use fanfare_core::name::TopicPattern;
use fanfare_core::pattern_link::{
    Follow, FollowUpdate, Followed, MatchRequest, MatchedItem, Matches, PatternRun, ShardPlace,
};
use fanfare_core::shard::Shard;
use fanfare_rpc::peer::Read;
use futures_util::future::{BoxFuture, FutureExt as _, ready};
use tokio::sync::mpsc;

use super::{FakeCluster, Inner};

#[derive(Default)]
struct Link {
    patterns: BTreeMap<u64, TopicPattern>,
    /// The place up to which each shard was searched.
    places: BTreeMap<ShardId, ShardPlace>,
}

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
        mut updates: mpsc::Receiver<FollowUpdate>,
    ) -> mpsc::Receiver<Followed> {
        let (to_edge, receiver) = mpsc::channel(8);
        let (cluster, inner) = (self.clone(), self.0.lock());
        let (hush, mut applied) = (inner.hush.clone(), inner.applied.subscribe());
        let link = async move {
            let mut second = tokio::time::interval(Duration::from_secs(1));
            let mut link = Link::default();
            loop {
                let (mut events, mut must_report) = (Vec::new(), true);
                tokio::select! { biased;
                    update = updates.recv() => {
                        let Some(update) = update else { return };
                        events = cluster.with(|inner| inner.update_patterns(node, &mut link, update));
                    }
                    _ = applied.changed() => must_report = false,
                    _ = second.tick() => {}
                }
                events.extend(cluster.with(|inner| inner.news(node, &mut link, must_report)));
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
    fn update_patterns(
        &self,
        node: NodeId,
        link: &mut Link,
        update: FollowUpdate,
    ) -> Vec<Followed> {
        let mut events = Vec::new();
        (link.patterns).retain(|number, _| !update.removed.contains(number));
        link.patterns.extend(update.added);
        for Follow { shard, after } in update.shards {
            let head = self.reads(node, shard).map(Shard::head_place);
            let at = head.map(|head| after.unwrap_or(head)).ok();
            events.extend(at.map(|at| Followed::Start { shard, at }));
            link.places.insert(shard, at.unwrap_or_default());
        }
        events
    }

    /// Returns the events that take a link to the head of each of its shards.
    fn news(&self, node: NodeId, link: &mut Link, must_report: bool) -> Vec<Followed> {
        let mut events = Vec::new();
        for (shard, after) in std::mem::take(&mut link.places) {
            let state = match self.reads(node, shard) {
                Ok(state) => state,
                Err(why) => {
                    events.push(Followed::Ended { shard, why });
                    continue;
                }
            };
            let mut run = PatternRun {
                shard,
                through: state.head_place(),
                newest: link.patterns.keys().max().copied().unwrap_or(0),
                ..PatternRun::default()
            };
            for (&number, pattern) in &link.patterns {
                let Matches { items, more, .. } = state.matching(&MatchRequest {
                    shard,
                    pattern: pattern.clone(),
                    after,
                    until: None,
                    min_index: 0,
                    replay: None,
                    limit: u32::MAX,
                    bytes: u64::MAX,
                });
                if more || (items.iter()).any(|one| matches!(one.item, MatchedItem::Gap(_))) {
                    run.skipped.push(number);
                } else if !items.is_empty() {
                    let indexes = (run.items.len() as u32..).take(items.len());
                    run.matches.insert(number, indexes.collect());
                    run.items.extend(items);
                }
            }
            link.places.insert(shard, run.through);
            if must_report || !run.items.is_empty() || !run.skipped.is_empty() {
                events.push(Followed::Run(run));
            }
        }
        events
    }
}
