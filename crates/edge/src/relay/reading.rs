//! Reads start positions, pages of history, states and member lists, following redirects.
//!
//! Pages may come from any replica, and everything else comes from the leader. Concurrent requests
//! for the head or the state of a topic share one call, and so do the resumes from positions in a shard.

mod pages;
mod resumes;
mod seek;
mod sizes;
mod values;

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::{Resumed, Since};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::level::SHARED_RESUMES;
use fanfare_core::link::{ReadError, ResumeRequest};
use fanfare_core::millis;
use fanfare_core::name::TopicName;
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::receipt::Refusal;
use fanfare_core::state::StateRequest;
use fanfare_host::RequestCoalescer;
use fanfare_rpc::peer::Peer;
use futures_util::future::Either;
use tokio::sync::oneshot;

use super::fetched_state::FetchedState;
use crate::admission::{Class, Owner};
use crate::state::EdgeState;
pub(crate) use pages::{PageRead, is_unreadable};
use resumes::{OnDelay, ResumeCalls};
pub(crate) use resumes::{PendingResume, shared_position};
pub(crate) use sizes::ReadResult;

/// How long a read waits while no leader is known (protocol section 2).
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that has not responded for this long is replaced, if another one can respond instead.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The initial and maximum backoff between attempts. When a node fails, all its subscribers retry
/// at once, and must not overload the new leaders.
const MIN_BACKOFF: Duration = Duration::from_millis(25);
const MAX_BACKOFF: Duration = Duration::from_millis(250);

type Read<T> = Result<T, Refusal>;

/// Performs the reads of this edge.
pub(crate) struct Reading {
    state: Arc<EdgeState>,
    /// The pending requests for heads, by topic and by whether they are for a poll. A caller that
    /// arrives during a request shares the next one, because a response must not be older than its
    /// request (C22).
    rounds: Arc<RequestCoalescer<(TopicName, bool), Read<Resumed>>>,
    /// The same for states.
    states: Arc<RequestCoalescer<StateRequest, Read<Arc<FetchedState>>>>,
    resumes: Arc<ResumeCalls>,
}

impl Reading {
    pub(crate) fn new(state: Arc<EdgeState>) -> Arc<Self> {
        Arc::new(Self {
            resumes: ResumeCalls::new(Arc::clone(&state), READY_TIMEOUT),
            state,
            rounds: RequestCoalescer::new(usize::MAX),
            states: RequestCoalescer::new(usize::MAX),
        })
    }

    /// Asks the leader where a subscriber resumes. `wait` is the time allowed for reaching
    /// `min_position`.
    ///
    /// Fails with `not_ready` if the leader cannot be reached within [`READY_TIMEOUT`].
    pub(crate) async fn resume_from(
        self: &Arc<Self>,
        request: ResumeRequest,
        wait: Duration,
    ) -> Read<Resumed> {
        if request.since == Since::FIRST {
            // Boxed, so that other requests do not carry its state.
            return Box::pin(self.resume_first(request, wait)).await;
        }
        if request.since != Since::Latest || request.min_position.is_some() {
            return self.resume_alone(&request, wait).await;
        }
        let topic = request.topic.clone();
        let key = (topic.clone(), request.poll);
        let (reading, owner) = (Arc::clone(self), Owner::current());
        let ask = move |_| {
            let (reading, request) = (Arc::clone(&reading), request.clone());
            owner.run(async move { reading.resume_alone(&request, Duration::ZERO).await })
        };
        let tasks = self.state.deps.tracker.without_panic_handler();
        let response = self.rounds.join(key, &tasks, ask);
        self.await_shared(&topic, response).await
    }

    /// Waits for the response to a request that several callers share.
    async fn await_shared<T>(
        &self,
        topic: &TopicName,
        response: Option<oneshot::Receiver<Read<T>>>,
    ) -> Read<T> {
        let Some(response) = response else {
            return Err(not_ready(topic));
        };
        tokio::select! {
            biased;
            // The channel closes without a response if the shared request has panicked.
            response = response => response.unwrap_or_else(|_| Err(not_ready(topic))),
            // A late caller waits for the current request and the next, so it needs its own
            // timeout.
            () = self.state.deps.clock.sleep(READY_TIMEOUT) => Err(self.timed_out(topic)),
        }
    }

    /// Like [`resume_from`](Self::resume_from), if this node is the only voter of the topic's shard
    /// and can therefore respond at once.
    pub(crate) fn try_resume(&self, request: &ResumeRequest) -> Option<Resumed> {
        let directory = &self.state.directory;
        let shard = directory.shard_of(&request.topic)?;
        directory
            .peer(self.state.deps.node)?
            .try_resume(shard, request)
    }

    /// Asks the presumed leader once where a poll resumes. Returns `None` if the request cannot share
    /// a call, or if no leader is known. The channel closes after about a second if the leader is slow.
    pub(crate) fn resume_once(
        &self,
        shard: ShardId,
        request: &ResumeRequest,
    ) -> Option<PendingResume> {
        let at = shared_position(request)?;
        let leader = self.state.directory.leader(shard)?;
        Some(
            self.resumes
                .join(shard, leader, request, at, OnDelay::GiveUp),
        )
    }

    /// Resolves `first` with requests that leaders of every release understand.
    async fn resume_first(&self, mut request: ResumeRequest, wait: Duration) -> Read<Resumed> {
        request.since = Since::Earliest;
        let earliest = self.resume_alone(&request, wait).await?;
        // A `$members` topic starts at its last list, which replaces everything before it.
        let trimmed = earliest.trimmed_start();
        let Some(start) = trimmed.filter(|_| !request.topic.is_members()) else {
            return Ok(earliest);
        };
        request.since = Since::After(start);
        self.resume_alone(&request, Duration::ZERO).await
    }

    /// Member lists are left out, because a new leader holds their requests while it collects the members,
    /// which is just when many sessions return.
    fn may_sessions_share(&self, topic: &TopicName) -> bool {
        !topic.is_members() && self.state.deps.view.borrow().level >= SHARED_RESUMES
    }

    async fn resume_alone(&self, request: &ResumeRequest, wait: Duration) -> Read<Resumed> {
        let topic = &request.topic;
        // Only a request with `min_position` can be held by the leader.
        let wait = if request.min_position.is_some() {
            wait
        } else {
            Duration::ZERO
        };
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        // Only the first attempt shares a call, because this request may be too slow for one.
        let may_share = AtomicBool::new(request.poll || self.may_sessions_share(topic));
        let call = |shard: ShardId, node: NodeId, peer: Arc<dyn Peer>| {
            if let Some(at) = shared_position(request)
                && may_share.swap(false, Ordering::Relaxed)
            {
                let response = self.resumes.join(shard, node, request, at, OnDelay::Wait);
                return Either::Left(async move { response.await.ok() });
            }
            let responses = peer.resume_from(shard, vec![request.clone()], wait_ms);
            Either::Right(async move { responses.await.pop() })
        };
        let within = READY_TIMEOUT.max(wait);
        let resumed = self
            .call_with_retries(topic, true, within, wait, call)
            .await;
        resumed.map_err(|refusal| refusal.topic(topic.clone()))
    }

    /// Lists a topic's members, by asking the leader of its `members` topic.
    pub(crate) async fn members(
        &self,
        members: &TopicName,
        query: MemberQuery,
    ) -> Read<MemberList> {
        let call = |shard: ShardId, _, peer: Arc<dyn Peer>| {
            let response = peer.members(shard, query.clone());
            async move { Some(response.await) }
        };
        let pending = self.call_with_retries(members, true, READY_TIMEOUT, Duration::ZERO, call);
        pending.await.map_err(|why| why.topic(query.topic.clone()))
    }

    /// Retries `call` until a node responds or `within` has passed. `call` returns `None` if it did
    /// not reach the node, and may take `extra_wait` longer than usual.
    async fn call_with_retries<T: ReadResult, F>(
        &self,
        topic: &TopicName,
        leader: bool,
        within: Duration,
        extra_wait: Duration,
        call: impl Fn(ShardId, NodeId, Arc<dyn Peer>) -> F,
    ) -> Read<T>
    where
        F: Future<Output = Option<Result<T, ReadError>>>,
    {
        let clock = &self.state.deps.clock;
        let mut deadline = clock.now() + within;
        let class = if leader { Class::Read } else { Class::CatchUp };
        let mut attempt = 0;
        loop {
            if let Some(shard) = self.state.directory.shard_of(topic)
                && let Some(node) = self.target(shard, leader, attempt).await
                && let Some(peer) = self.state.directory.peer(node)
            {
                let queued = clock.now();
                let place = self.state.deps.admission.read(class, T::KIND, node).await?;
                let sent = clock.now();
                deadline += sent.saturating_sub(queued);
                // A request that the leader holds back costs nothing meanwhile.
                let place = (extra_wait <= values::DISK_TIME).then_some(place);
                let respond_by = sent + RESPONSE_TIMEOUT + extra_wait;
                let replaced = async {
                    clock.sleep_until(respond_by.min(deadline)).await;
                    Box::pin(self.replaced(shard, node, leader, deadline)).await;
                };
                // Any replica can serve a page, whichever node leads.
                let (directory, led) = (&self.state.directory, leader.then_some(shard));
                let calling = pin!(call(shard, node, peer));
                let response = tokio::select! {
                    biased;
                    response = directory.unless_replaced(node, led.as_slice(), calling) => response.flatten(),
                    () = replaced => None,
                };
                // A redirect is quick however busy its sender is.
                let is_redirect = matches!(response, Some(Err(ReadError::Reroute(_))));
                if let Some(place) = place.filter(|_| !is_redirect) {
                    let result = response.as_ref().and_then(|result| result.as_ref().ok());
                    place.finish_read(result.map(T::size));
                }
                match response {
                    Some(Ok(read)) => return Ok(read),
                    Some(Err(ReadError::Refused(refusal))) => {
                        if leader {
                            directory.on_refusal(shard, &refusal);
                        }
                        return Err(refusal);
                    }
                    Some(Err(ReadError::Reroute(redirect))) => {
                        let news = self.state.directory.learn(shard, redirect);
                        // A replica may not have a new topic yet, so the next node is tried without
                        // delay.
                        if (news || !leader) && redirect.leader.is_some() && attempt == 0 {
                            attempt = 1;
                            continue;
                        }
                    }
                    None => {}
                }
            }
            attempt += 1;
            let now = clock.now();
            if now >= deadline || self.state.deps.stop.is_cancelled() {
                return Err(self.timed_out(topic));
            }
            let backoff = self.backoff(attempt);
            clock.sleep_until((now + backoff).min(deadline)).await;
        }
    }

    /// Completes at `deadline`, or when another node can take the place of a slow one. Asking the same
    /// node again would only add to its work.
    async fn replaced(&self, shard: ShardId, slow: NodeId, leader: bool, deadline: Duration) {
        let (directory, clock) = (&self.state.directory, &self.state.deps.clock);
        let found = async {
            if !leader && directory.readers(shard) != [slow] {
                return;
            }
            while (directory.seek(shard).await).is_none_or(|found| found.leader == Some(slow)) {
                clock.sleep(MAX_BACKOFF).await;
            }
        };
        tokio::select! {
            biased;
            () = clock.sleep_until(deadline) => {}
            () = found => {}
        }
    }

    /// Returns the error of a read that took too long, which may have waited in the queue.
    fn timed_out(&self, topic: &TopicName) -> Refusal {
        let busy = self.state.deps.admission.refuse_if_queued();
        busy.map_or_else(|| not_ready(topic), |refusal| refusal.topic(topic.clone()))
    }

    /// Returns an exponential backoff with up to 50% jitter.
    fn backoff(&self, attempt: usize) -> Duration {
        let times = 1 << attempt.saturating_sub(1).min(8);
        let backoff = (MIN_BACKOFF * times).min(MAX_BACKOFF);
        let ms = millis(backoff);
        backoff - Duration::from_millis(self.state.deps.rng.below(ms / 2))
    }

    async fn target(&self, shard: ShardId, leader: bool, attempt: usize) -> Option<NodeId> {
        let directory = &self.state.directory;
        if !leader {
            let readers = directory.readers(shard);
            return readers.get(attempt % readers.len().max(1)).copied();
        }
        if attempt <= 1
            && let Some(leader) = directory.leader(shard)
        {
            return Some(leader);
        }
        match directory.seek(shard).await {
            Some(redirect) => redirect.leader,
            None => directory.leader(shard),
        }
    }
}

fn not_ready(topic: &TopicName) -> Refusal {
    let detail = "this node cannot reach the topic's leader now: try another node";
    let refusal = Refusal::new(Code::NotReady, detail).retry_after(500);
    refusal.topic(topic.clone())
}
