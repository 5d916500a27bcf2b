//! Reads the heads of all shards from their leaders, and pages of matches from any replica.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::admission::{Class, ReadKind};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::ReadError;
use fanfare_core::pattern_link::{Baseline, MatchRequest, Matches, ShardPlace};
use fanfare_core::receipt::Refusal;
use fanfare_host::within;
use futures_util::future::join_all;
use tokio_util::task::AbortOnDropHandle;

use super::{PatternLease, PatternRelays, not_ready};
use crate::admission;
use crate::relay::reading::{READY_TIMEOUT, RESPONSE_TIMEOUT, ReadResult};
use crate::state::EdgeState;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A page that is being read. The result is `None` if no replica could serve it.
pub(crate) type PendingPage = AbortOnDropHandle<Option<Matches>>;

impl PatternLease {
    /// Returns the state of each shard at or after its head. It retries until the caller gives up.
    pub(super) async fn baselines(&self, heads: &[ShardPlace]) -> Vec<Baseline> {
        let mut reads = Vec::new();
        for (head, shard) in heads.iter().zip(0..) {
            reads.push(self.baseline(ShardId(shard), *head));
        }
        join_all(reads).await
    }

    async fn baseline(&self, shard: ShardId, head: ShardPlace) -> Baseline {
        let request = MatchRequest {
            shard,
            pattern: self.subscribers.pattern.clone(),
            after: head,
            until: Some(head.index),
            min_index: head.index,
            limit: 0,
            bytes: 0,
            replay: None,
        };
        let mut is_retry = false;
        loop {
            let page = self.read_page(request.clone(), is_retry).await;
            if let Some(baseline) = page.ok().flatten().and_then(|page| page.baseline) {
                return baseline;
            }
            is_retry = true;
        }
    }

    /// Reads a page in a task of its own, because the caller holds a session's lock.
    pub(crate) fn read_page(&self, request: MatchRequest, is_retry: bool) -> PendingPage {
        let state = Arc::clone(&self.relay.state);
        let tasks = state.deps.tracker.without_panic_handler();
        AbortOnDropHandle::new(tasks.spawn(admission::on_behalf(async move {
            let EdgeState {
                deps, directory, ..
            } = &*state;
            // A retry waits longer, so that a slow disk cannot stop the subscriber for good.
            let mut timeout = RESPONSE_TIMEOUT;
            if is_retry {
                deps.clock.sleep(RETRY_DELAY).await;
                timeout += READY_TIMEOUT;
            }
            deps.metrics.pages.inc();
            for node in directory.readers(request.shard) {
                let Some(peer) = directory.peer(node) else {
                    continue;
                };
                // A refusal by this node's own queue says nothing about the replica.
                let place = loop {
                    match deps
                        .admission
                        .read(Class::CatchUp, ReadKind::Page, node)
                        .await
                    {
                        Ok(place) => break place,
                        Err(_) if deps.stop.is_cancelled() => return None,
                        Err(_) => deps.clock.sleep(RETRY_DELAY).await,
                    }
                };
                let call = peer.matching(request.clone());
                let Some(response) = within(&*deps.clock, timeout, call).await else {
                    continue;
                };
                place.finish_read(response.as_ref().ok().map(ReadResult::size));
                if let Ok(page) = response {
                    return Some(page);
                }
            }
            None
        })))
    }
}

impl PatternRelays {
    /// Returns the head of each shard as of some time after this call. Concurrent callers share the
    /// requests, whatever their patterns are.
    pub(super) async fn heads(&self) -> Result<Vec<ShardPlace>, Refusal> {
        let state = Arc::clone(&self.state);
        let tasks = state.deps.tracker.without_panic_handler();
        let response = self
            .heads
            .join((), &tasks, move |_| read_heads(Arc::clone(&state)));
        response
            .ok_or_else(not_ready)?
            .await
            .map_err(|_| not_ready())?
    }
}

async fn read_heads(state: Arc<EdgeState>) -> Result<Vec<ShardPlace>, Refusal> {
    let EdgeState {
        deps, directory, ..
    } = &*state;
    let deadline = deps.clock.now() + READY_TIMEOUT;
    let (mut missing, mut heads) = (directory.shards(), BTreeMap::new());
    let mut refusal = None;
    while deps.clock.now() < deadline && !deps.stop.is_cancelled() {
        let mut by_leader: BTreeMap<Option<NodeId>, Vec<ShardId>> = BTreeMap::new();
        for shard in &missing {
            by_leader
                .entry(directory.leader(*shard))
                .or_default()
                .push(*shard);
        }
        let calls = by_leader.into_iter().map(|(leader, shards)| async move {
            let call = directory.peer(leader?)?.heads(shards.clone());
            let call = directory.unless_replaced(leader?, &shards, call);
            let results = within(&*deps.clock, RESPONSE_TIMEOUT, call).await??;
            Some(shards.into_iter().zip(results))
        });
        for (shard, result) in join_all(calls).await.into_iter().flatten().flatten() {
            match result {
                Ok(head) => {
                    heads.insert(shard, head);
                }
                Err(ReadError::Reroute(redirect)) => {
                    directory.learn(shard, redirect);
                }
                Err(ReadError::Refused(why)) => refusal = Some(why),
            }
        }
        missing.retain(|shard| !heads.contains_key(shard));
        if missing.is_empty() {
            return Ok(heads.into_values().collect());
        }
        deps.clock.sleep(RETRY_DELAY).await;
        join_all(missing.iter().map(|shard| directory.seek(*shard))).await;
    }
    Err(refusal.unwrap_or_else(not_ready))
}
