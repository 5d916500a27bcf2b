//! Asks a shard's leader in one call where many sessions and polls continue, whatever their topics.
//!
//! One call for each shard and node is in flight, and the leader confirms it with a majority once. A request
//! that arrives meanwhile waits for the next call, so no response is older than its request (C21).

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::gap::{Resumed, Since};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{ReadError, ResumeRequest};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_host::within;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::state::EdgeState;

/// More different requests than this are sent in several calls at once.
const MAX_REQUESTS: usize = 1_024;
/// A call costs as much as dozens of requests. After one that has served this many, the next waits
/// until as many new requests have arrived. Otherwise clients that poll again at once would split into
/// groups that take turns, and each group would pay for a call.
const BUSY_REQUESTS: usize = 16;
/// The maximum time that a call waits for those requests.
const MAX_PAUSE: Duration = Duration::from_millis(3);
/// The leader reroutes a request that waits longer than this for its files, so that it does not hold up
/// the others. Its next attempt has a call of its own.
const MAX_WAIT_MS: u32 = 100;
/// Each time that a call has taken this much longer, the requests with [`OnDelay::GiveUp`] stop waiting.
const MAX_DELAY: Duration = Duration::from_millis(500);

type Response = Result<Resumed, ReadError>;
/// The response to one request. The channel closes without one if the node has not responded.
pub(crate) type PendingResume = oneshot::Receiver<Response>;
type Senders = Vec<(oneshot::Sender<Response>, OnDelay)>;
/// The key has the fields of a [`ResumeRequest`]: the topic, the position, and whether it is for a poll.
type Waiting = BTreeMap<(TopicName, Position, bool), Senders>;
type Target = (ShardId, NodeId);

/// What a request does if its call, or the one before it, is slow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDelay {
    Wait,
    /// Its channel closes, so that the request needs no timer of its own.
    GiveUp,
}

/// Returns the position from which a request continues, if it can share a call. The leader does not
/// hold such a request, which would delay the others.
pub(crate) fn shared_position(request: &ResumeRequest) -> Option<Position> {
    let Since::After(at) = request.since else {
        return None;
    };
    let is_plain = request.since != Since::FIRST && request.min_position.is_none();
    is_plain.then_some(at)
}

/// The next call to a target.
#[derive(Default)]
struct NextCall {
    requests: Waiting,
    /// The number of requests that the previous call has served, less those that have arrived since.
    missing: usize,
    /// Ends the pause before the call, once no request is missing.
    start: Option<oneshot::Sender<()>>,
}

/// The shared calls of an edge.
pub(super) struct ResumeCalls {
    state: Arc<EdgeState>,
    timeout: Duration,
    /// The requests that wait for the next call. A target is present while its task runs.
    waiting: Mutex<BTreeMap<Target, NextCall>>,
}

impl ResumeCalls {
    pub(super) fn new(state: Arc<EdgeState>, timeout: Duration) -> Arc<Self> {
        Arc::new(Self {
            state,
            timeout,
            waiting: Mutex::default(),
        })
    }

    /// Adds a request to the next call to `node`. `at` is its [`shared_position`].
    pub(super) fn join(
        self: &Arc<Self>,
        shard: ShardId,
        node: NodeId,
        request: &ResumeRequest,
        at: Position,
        on_delay: OnDelay,
    ) -> PendingResume {
        let (sender, receiver) = oneshot::channel();
        let target = (shard, node);
        let is_idle = {
            let mut waiting = self.waiting.lock();
            let is_idle = !waiting.contains_key(&target);
            let next = waiting.entry(target).or_default();
            let key = (request.topic.clone(), at, request.poll);
            let senders = next.requests.entry(key).or_default();
            senders.push((sender, on_delay));
            next.missing = next.missing.saturating_sub(1);
            if next.missing == 0
                && let Some(start) = next.start.take()
            {
                // Sending only fails if the pause is already over.
                start.send(()).ok();
            }
            is_idle
        };
        if is_idle {
            let (running, ended) = (Arc::clone(self), Arc::clone(self));
            let tasks = self.state.deps.tracker.without_panic_handler();
            tasks.spawn_with_callback(running.run(target), move |outcome| {
                // The requests that wait then try again, and start a new task.
                if outcome.is_err() {
                    ended.waiting.lock().remove(&target);
                }
            });
        }
        receiver
    }

    async fn run(self: Arc<Self>, target: Target) {
        while let Some(waiting) = self.take(target) {
            let requests: usize = waiting.values().map(Vec::len).sum();
            join_all(split(waiting).into_iter().map(|one| self.call(target, one))).await;
            if requests >= BUSY_REQUESTS
                && let Some(arrived) = self.missing_requests(target)
            {
                within(&*self.state.deps.clock, MAX_PAUSE, arrived).await;
            }
        }
    }

    /// Returns a receiver that completes when no request is missing, or `None` if none is missing now.
    fn missing_requests(&self, target: Target) -> Option<oneshot::Receiver<()>> {
        let mut waiting = self.waiting.lock();
        let next = waiting.get_mut(&target).filter(|next| next.missing > 0)?;
        let (start, arrived) = oneshot::channel();
        next.start = Some(start);
        Some(arrived)
    }

    /// Takes the requests that wait. If there are none, removes the target.
    fn take(&self, target: Target) -> Option<Waiting> {
        let mut waiting = self.waiting.lock();
        let next = waiting.get_mut(&target).map(std::mem::take);
        let next = next
            .map(|next| next.requests)
            .filter(|requests| !requests.is_empty());
        if next.is_none() {
            waiting.remove(&target);
        }
        next
    }

    async fn call(&self, target: Target, call: Call) {
        let Call {
            requests,
            mut senders,
        } = call;
        let (shard, node) = target;
        let Some(peer) = self.state.directory.peer(node) else {
            return;
        };
        let pending = peer.resume_from(shard, requests, MAX_WAIT_MS);
        let responses = tokio::select! {
            biased;
            responses = within(&*self.state.deps.clock, self.timeout, pending) => responses,
            never = self.release_delayed(target, &mut senders) => match never {},
        };
        // This precedes the responses, because a client may poll again before the last is sent.
        if let Some(next) = self.waiting.lock().get_mut(&target) {
            next.missing += senders.iter().map(Vec::len).sum::<usize>();
        }
        for (response, senders) in responses.into_iter().flatten().zip(senders) {
            for (sender, _) in senders {
                // Sending only fails if the request has stopped waiting.
                sender.send(response.clone()).ok();
            }
        }
    }

    /// Releases the requests that give up on a slow call: its own, and those that wait for the next.
    async fn release_delayed(&self, target: Target, own: &mut [Senders]) -> Infallible {
        fn release(senders: &mut Senders) {
            senders.retain(|(_, on_delay)| *on_delay == OnDelay::Wait);
        }
        loop {
            self.state.deps.clock.sleep(MAX_DELAY).await;
            own.iter_mut().for_each(release);
            if let Some(next) = self.waiting.lock().get_mut(&target) {
                next.requests.retain(|_, senders| {
                    release(senders);
                    !senders.is_empty()
                });
            }
        }
    }
}

/// The requests of one call, and the requests that wait for each.
#[derive(Default)]
struct Call {
    requests: Vec<ResumeRequest>,
    senders: Vec<Senders>,
}

fn split(waiting: Waiting) -> Vec<Call> {
    let mut calls = Vec::new();
    calls.resize_with(waiting.len().div_ceil(MAX_REQUESTS), Call::default);
    for (number, ((topic, at, poll), senders)) in waiting.into_iter().enumerate() {
        let call = &mut calls[number / MAX_REQUESTS];
        call.requests.push(ResumeRequest {
            topic,
            since: Since::After(at),
            poll,
            min_position: None,
        });
        call.senders.push(senders);
    }
    calls
}

#[cfg(test)]
mod tests;
