//! Reads of resume answers and pages, with redirects: from the leader what only it knows, from any
//! replica the rest. Equal requests for the head of a topic share one answer.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::{Answer, Page, Resumed, Since};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{PageRequest, ReadError, ResumeRequest, Run};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::receipt::Refusal;
use fanfare_host::Rounds;
use fanfare_rpc::peer::Peer;

use crate::state::EdgeState;

/// How long a head is waited for without a known leader (protocol section 2).
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(5);
/// A node that says nothing for so long is passed by.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// First and longest pause before another node, or the same, is asked again. All subscribers of a node that died
/// ask at once, and those who lead then have enough to do.
const PAUSE: Duration = Duration::from_millis(25);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// What a read ends in.
type Read<T> = Result<T, Refusal>;

/// Reads of this edge.
pub(crate) struct Reading {
    state: Arc<EdgeState>,
    /// Topics whose head is being asked for, by whether a poll asks. Who comes while a request is
    /// out shares the next one: an answer must not be older than its question (C22).
    rounds: Arc<Rounds<(TopicName, bool), Read<Resumed>>>,
}

impl Reading {
    pub(crate) fn new(state: Arc<EdgeState>) -> Arc<Self> {
        Arc::new(Self {
            state,
            rounds: Rounds::new(usize::MAX),
        })
    }

    /// The resume answer of a subscriber, from the leader. `wait`: how long a `min_position` may take
    /// to be reached. `not_ready` if the leader cannot be asked within [`READY_WITHIN`].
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
        let reading = Arc::clone(self);
        let ask = move |_| {
            let (reading, request) = (Arc::clone(&reading), request.clone());
            async move { reading.resume_alone(&request, Duration::ZERO).await }
        };
        let tasks = self.state.deps.tracker.apart();
        let Some(answer) = self.rounds.join(key, &tasks, ask) else {
            return Err(not_ready(&topic));
        };
        tokio::select! {
            biased;
            // No answer, of a round that failed, is no head.
            answer = answer => answer.unwrap_or_else(|_| Err(not_ready(&topic))),
            // Who comes late to a round waits for its end and for the next.
            () = self.state.deps.clock.sleep(READY_WITHIN) => Err(not_ready(&topic)),
        }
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

    async fn resume_alone(&self, request: &ResumeRequest, wait: Duration) -> Read<Resumed> {
        let topic = &request.topic;
        // Anything else is answered at once, by whoever can.
        let wait = if request.min_position.is_some() {
            wait
        } else {
            Duration::ZERO
        };
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let call = |shard: ShardId, peer: Arc<dyn Peer>| {
            let answers = peer.resume_from(shard, vec![request.clone()], wait_ms);
            async move { answers.await.pop() }
        };
        let within = READY_WITHIN.max(wait);
        let resumed = self.ask(topic, true, within, wait, call).await;
        resumed.map_err(|refusal| refusal.topic(topic.clone()))
    }

    /// A page of what follows `after`: of the leader if `leader`, else of any replica, this node's first.
    /// Only the leader's says that a position is ahead (C17).
    pub(crate) async fn page(
        self: &Arc<Self>,
        topic: &TopicName,
        after: Position,
        leader: bool,
    ) -> Read<Page> {
        self.state.deps.metrics.pages.inc();
        let call = |shard: ShardId, peer: Arc<dyn Peer>| {
            let answer = peer.page(PageRequest {
                shard,
                topic: topic.clone(),
                after,
                limit: Run::MAX_MESSAGES as u32,
                bytes: Run::MAX_BYTES,
                leader,
            });
            async move { Some(answer.await) }
        };
        let asked = self.ask(topic, leader, READY_WITHIN, Duration::ZERO, call);
        let mut page = asked.await?;
        if leader && page.gap.is_none() && page.messages.is_empty() && page.head < after {
            let since = Since::After(after);
            let resume = ResumeRequest {
                topic: topic.clone(),
                since,
                poll: false,
                min_position: None,
            };
            if let Answer::Gap(gap) = self.resume_from(resume, Duration::ZERO).await?.answer {
                page.gap = Some(gap);
            }
        }
        Ok(page)
    }

    /// Who is in a topic, from the leader of its `members`.
    pub(crate) async fn members(
        &self,
        members: &TopicName,
        query: MemberQuery,
    ) -> Read<MemberList> {
        let call = |shard: ShardId, peer: Arc<dyn Peer>| {
            let answer = peer.members(shard, query.clone());
            async move { Some(answer.await) }
        };
        let asked = self.ask(members, true, READY_WITHIN, Duration::ZERO, call);
        asked.await.map_err(|why| why.topic(query.topic.clone()))
    }

    /// Asks until somebody answers or the time is over. `None` of a call: the node was not reached.
    async fn ask<T, F>(
        &self,
        topic: &TopicName,
        leader: bool,
        within: Duration,
        patience: Duration,
        call: impl Fn(ShardId, Arc<dyn Peer>) -> F,
    ) -> Read<T>
    where
        F: Future<Output = Option<Result<T, ReadError>>>,
    {
        let clock = &self.state.deps.clock;
        let deadline = clock.now() + within;
        let mut attempt = 0;
        loop {
            if let Some(shard) = self.state.directory.shard_of(topic)
                && let Some(node) = self.target(shard, leader, attempt).await
                && let Some(peer) = self.state.directory.peer(node)
            {
                let answer_within = clock.now() + ANSWER_WITHIN + patience;
                let answer = tokio::select! {
                    biased;
                    answer = call(shard, peer) => answer,
                    () = clock.sleep_until(answer_within.min(deadline)) => None,
                };
                match answer {
                    Some(Ok(read)) => return Ok(read),
                    Some(Err(ReadError::Refused(refusal))) => return Err(refusal),
                    Some(Err(ReadError::Reroute(redirect))) => {
                        let news = self.state.directory.learn(shard, redirect);
                        // Any replica may lack a topic that is only just there: the leader is next.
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
                return Err(not_ready(topic));
            }
            let pause = self.pause(attempt);
            clock.sleep_until((now + pause).min(deadline)).await;
        }
    }

    /// Twice as long each time, less up to half of it by chance.
    fn pause(&self, attempt: usize) -> Duration {
        let times = 1 << attempt.saturating_sub(1).min(8);
        let pause = (PAUSE * times).min(LONGEST_PAUSE);
        let ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        pause - Duration::from_millis(self.state.deps.rng.below(ms / 2))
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
