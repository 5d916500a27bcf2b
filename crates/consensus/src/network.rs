//! openraft's network, thin, over a `Wire`: bodies out, answers in, each within its time.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::id::ReplicaId;
use fanfare_host::Clock;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use openraft::EmptyNode;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::mpsc;

use crate::acked::Acked;
use crate::raft_types::{LogId, Types, Vote};
use crate::snapshot::{Sender, SnapshotFile};
use crate::{Call, GroupId, Kind, Malformed, Route, StateMachine, Wire, WireError, format};

/// Appends on their way to one replica at a time. With 4 MiB each this bounds the bytes.
const WINDOW: usize = 8;

/// How long the news that more is committed waits for an append that carries it. Without it each entry that comes alone costs
/// every follower two calls. Until a follower has applied it, who reads history there is sent to the leader.
const NEWS: Duration = Duration::from_millis(50);

type Rpc<M, T> = Result<T, RPCError<Types<M>>>;
type Answers<'s, M> = BoxStream<'s, Rpc<M, StreamAppendResult<Types<M>>>>;

/// The first entry that the log keeps whoever wants more: raft keeps all that a stream is on its way
/// through, so a stream that needs more ends, and its follower gets a snapshot. A clone is the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct Kept(Arc<AtomicU64>);

impl Kept {
    /// Ends streams that need an entry up to `index`.
    pub(crate) fn behind(&self, index: u64) {
        self.0.fetch_max(index.saturating_add(1), Ordering::Relaxed);
    }

    /// True if it has all that comes behind `previous`.
    fn serves(&self, previous: Option<LogId>) -> bool {
        previous.map_or(0, |id| id.index + 1) >= self.0.load(Ordering::Relaxed)
    }
}

/// Makes the ways from one replica to others.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) wire: Arc<dyn Wire>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) group: GroupId,
    pub(crate) replica: ReplicaId,
    pub(crate) append_timeout: Duration,
    pub(crate) sender: Sender,
    pub(crate) acked: Acked,
    pub(crate) kept: Kept,
}

impl<M: StateMachine> RaftNetworkFactory<Types<M>> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Peer {
        self.peer(target, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &EmptyNode) -> Peer {
        self.peer(target, true)
    }
}

impl Network {
    fn peer(&self, target: u64, one_by_one: bool) -> Peer {
        Peer {
            route: Route {
                group: self.group,
                from: self.replica,
                to: ReplicaId(target),
            },
            network: self.clone(),
            one_by_one,
        }
    }
}

/// The way to one other replica.
pub(crate) struct Peer {
    network: Network,
    route: Route,
    /// Appends are calls of their own: a pipeline for a single heartbeat would cost more.
    one_by_one: bool,
}

fn unreachable<M: StateMachine>(error: impl ToString) -> RPCError<Types<M>> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

impl Peer {
    async fn call<M: StateMachine, T>(
        &self,
        kind: Kind,
        body: Bytes,
        within: Duration,
        read: impl FnOnce(Bytes) -> Result<T, Malformed>,
    ) -> Rpc<M, T> {
        let route = self.route;
        let call = self.network.wire.call(Call { route, kind, body });
        let answer = fanfare_host::within(&*self.network.clock, within, call).await;
        let answer = answer.unwrap_or(Err(WireError::Timeout));
        read(answer.map_err(unreachable::<M>)?).map_err(unreachable::<M>)
    }

    /// Notes how far the replica's log goes by its answer. An error: it lacks what it had acknowledged,
    /// and is as good as away.
    fn note<M: StateMachine>(
        &self,
        flying: &Flying,
        answer: &AppendEntriesResponse<Types<M>>,
    ) -> Rpc<M, ()> {
        let (acked, to) = (&self.network.acked, self.route.to);
        let stored = match answer {
            AppendEntriesResponse::Success => flying.last,
            AppendEntriesResponse::PartialSuccess(last) => *last,
            AppendEntriesResponse::HigherVote(_) => None,
            AppendEntriesResponse::Conflict => {
                let lacks = flying.previous.map(|at| at.index);
                return match lacks.is_some_and(|index| acked.lacks(to, flying.term, index)) {
                    true => Err(unreachable::<M>(
                        "it lacks entries that it had acknowledged",
                    )),
                    false => Ok(()),
                };
            }
        };
        if let Some(stored) = stored {
            acked.stored(to, flying.term, stored.index);
        }
        Ok(())
    }
}

impl<M: StateMachine> RaftNetworkV2<Types<M>> for Peer {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types<M>>,
        _option: RPCOption,
    ) -> Rpc<M, AppendEntriesResponse<Types<M>>> {
        let body = format::append_request(&request);
        let read = format::read_append_response::<M>;
        let answer = if request.entries.is_empty() {
            // openraft gives heartbeats up by itself: no timer for each.
            let answer = self.network.wire.heartbeat(self.route, body).await;
            read(answer.map_err(unreachable::<M>)?).map_err(unreachable::<M>)?
        } else {
            // openraft's time is that of a heartbeat, too short for entries on a busy disk.
            let within = self.network.append_timeout;
            self.call(Kind::Append, body, within, read).await?
        };
        let flying = Flying::new(&request, Duration::ZERO);
        self.note::<M>(&flying, &answer)?;
        Ok(answer)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<M, Answers<'s, M>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types<M>>> + Send + Unpin + 'static,
    {
        if self.one_by_one {
            return stream_append_sequential(self, input, option);
        }
        let pipeline = Pipeline {
            peer: &*self,
            input: Some(input),
            bodies: None,
            answers: None,
            flying: VecDeque::with_capacity(WINDOW),
            news: None::<(AppendEntriesRequest<Types<M>>, Duration)>,
        };
        let answers: Answers<'s, M> = stream::unfold(Some(pipeline), |pipeline| async {
            let mut pipeline = pipeline?;
            let answer = pipeline.next().await?;
            let goes_on = matches!(answer, Ok((Ok(_), true)));
            let answer = answer.map(|(answer, _)| answer);
            Some((answer, goes_on.then_some(pipeline)))
        })
        .boxed();
        Box::pin(async move { Ok(answers) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types<M>>,
        option: RPCOption,
    ) -> Rpc<M, VoteResponse<Types<M>>> {
        let body = format::vote_request(&request);
        let (within, read) = (option.hard_ttl(), format::read_vote_response::<M>);
        self.call(Kind::Vote, body, within, read).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types<M>>,
        option: RPCOption,
    ) -> Rpc<M, VoteResponse<Types<M>>> {
        let body = format::vote_request(&request);
        let (within, read) = (option.hard_ttl(), format::read_vote_response::<M>);
        self.call(Kind::PreVote, body, within, read).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types<M>>,
        option: RPCOption,
    ) -> Rpc<M, TransferLeaderResponse<Types<M>>> {
        let body = format::transfer_request(&request);
        let (within, read) = (option.hard_ttl(), format::read_transfer_response::<M>);
        self.call(Kind::Transfer, body, within, read).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::alias::SnapshotOf<Types<M>, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types<M>>, StreamingError<Types<M>>> {
        let Network {
            wire,
            sender,
            acked,
            ..
        } = &self.network;
        let (file, last) = (snapshot.snapshot, snapshot.meta.last_log_id);
        match sender.send(&**wire, self.route, &vote, file, cancel).await {
            None => Err(StreamingError::Closed(ReplicationClosed::new("cancelled"))),
            Some(Ok(theirs)) => {
                if let Some(last) = last.filter(|_| theirs == vote) {
                    let term = vote.leader_id.term;
                    acked.stored(self.route.to, term, last.index);
                }
                Ok(SnapshotResponse::new(theirs))
            }
            // Always this error: others are tried again without a pause.
            Some(Err(error)) => Err(StreamingError::Unreachable(Unreachable::from_string(error))),
        }
    }
}

/// An append that has no answer yet.
struct Flying {
    /// The leader's term.
    term: u64,
    previous: Option<LogId>,
    last: Option<LogId>,
    until: Duration,
    /// Its answer is kept from openraft: see [`Pipeline::outdate`].
    outdated: bool,
}

impl Flying {
    fn new<M: StateMachine>(request: &AppendEntriesRequest<Types<M>>, until: Duration) -> Self {
        let last = request.entries.last().map(|entry| entry.log_id);
        Self {
            term: request.vote.leader_id.term,
            previous: request.prev_log_id,
            last: last.or(request.prev_log_id),
            until,
            outdated: false,
        }
    }
}

/// Appends to one replica, several on their way at a time, answered in order.
struct Pipeline<'p, M: StateMachine, S> {
    peer: &'p Peer,
    /// `None` once it ended.
    input: Option<S>,
    bodies: Option<mpsc::Sender<Bytes>>,
    /// `None` until the first append, before which openraft pauses if the last way broke. A way
    /// opened ahead of it to a replica that is away would break and be opened again without a pause.
    answers: Option<mpsc::Receiver<Result<Bytes, WireError>>>,
    flying: VecDeque<Flying>,
    /// A request without entries, which says only that more is committed, and when it is to leave. What comes after it
    /// says as much, and its answer is the answer to both.
    news: Option<(AppendEntriesRequest<Types<M>>, Duration)>,
}

/// What the pipeline waited for.
enum Event<R> {
    Answer(Option<Result<Bytes, WireError>>),
    Late,
    News,
    Request(Option<R>),
}

impl<M: StateMachine, S> Pipeline<'_, M, S> {
    /// The next answer, and whether more may follow; `None` once all are answered.
    async fn next(&mut self) -> Option<Rpc<M, (StreamAppendResult<Types<M>>, bool)>>
    where
        S: Stream<Item = AppendEntriesRequest<Types<M>>> + Send + Unpin,
    {
        loop {
            let clock = &self.peer.network.clock;
            if self.flying.is_empty() && self.input.is_none() {
                return None;
            }
            if let Some(oldest) = self.flying.front()
                && !self.peer.network.kept.serves(oldest.previous)
            {
                let why = "the log has no room for a replica that is so far behind";
                return Some(Err(unreachable::<M>(why)));
            }
            let news = self.news.as_ref().map(|(_, at)| *at);
            let oldest = self.flying.front().map(|flying| flying.until);
            let full = self.flying.len() >= WINDOW;
            let event = tokio::select! {
                biased;
                answer = async {
                    match &mut self.answers {
                        Some(answers) => answers.recv().await,
                        None => std::future::pending().await,
                    }
                } => Event::Answer(answer),
                () = async { clock.sleep_until(oldest.unwrap_or_default()).await },
                    if oldest.is_some() => Event::Late,
                () = async { clock.sleep_until(news.unwrap_or_default()).await },
                    if news.is_some() => Event::News,
                request = async {
                    match &mut self.input {
                        Some(input) => input.next().await,
                        None => None,
                    }
                }, if !full && self.input.is_some() => Event::Request(request),
            };
            match event {
                Event::Request(None) => {
                    if let Err(error) = self.tell_news() {
                        return Some(Err(unreachable::<M>(error)));
                    }
                    self.input = None;
                    self.bodies = None;
                }
                Event::News => {
                    if let Err(error) = self.tell_news() {
                        return Some(Err(unreachable::<M>(error)));
                    }
                }
                Event::Request(Some(request)) => {
                    if !self.outdate(&request) && self.may_wait(&request) {
                        let at = news.unwrap_or_else(|| clock.now().saturating_add(NEWS));
                        self.news = Some((request, at));
                        continue;
                    }
                    self.news = None;
                    if let Err(error) = self.send(&request) {
                        return Some(Err(unreachable::<M>(error)));
                    }
                }
                Event::Late => return Some(Err(unreachable::<M>(WireError::Timeout))),
                Event::Answer(None) => {
                    let ended = WireError::Unreachable("the stream of appends ended".to_owned());
                    return Some(Err(unreachable::<M>(ended)));
                }
                Event::Answer(Some(Err(error))) => return Some(Err(unreachable::<M>(error))),
                Event::Answer(Some(Ok(body))) => {
                    let outdated = self.flying.front().is_some_and(|flying| flying.outdated);
                    let answer = self.answered(body);
                    if !(outdated && matches!(answer, Ok((Ok(_), true)))) {
                        return Some(answer);
                    }
                }
            }
        }
    }

    /// openraft takes an answer for that of the last request which ends at the same entry, and so for a sign that the replica
    /// still followed when that one left. An answer that was long on its way would confirm a leader that is deposed, so only
    /// that to `request` is handed on. Within `NEWS` no harm is done: who has just heard its leader votes for no other.
    /// True if `request` has to leave at once for that.
    fn outdate(&mut self, request: &AppendEntriesRequest<Types<M>>) -> bool {
        if !request.entries.is_empty() {
            return false;
        }
        let network = &self.peer.network;
        let until = network.clock.now().saturating_add(network.append_timeout);
        let mut any = false;
        for flying in &mut self.flying {
            if flying.last == request.prev_log_id && until.saturating_sub(flying.until) > NEWS {
                (flying.outdated, any) = (true, true);
            }
        }
        any
    }

    /// The first request of a stream is never mere news: its answer says where the replica's log stands. What the metadata
    /// group commits all nodes wait for.
    fn may_wait(&self, request: &AppendEntriesRequest<Types<M>>) -> bool {
        let of_shard = self.peer.route.group != GroupId::Meta;
        of_shard && request.entries.is_empty() && self.answers.is_some()
    }

    fn tell_news(&mut self) -> Result<(), WireError> {
        match self.news.take() {
            Some((request, _)) => self.send(&request),
            None => Ok(()),
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<Types<M>>) -> Result<(), WireError> {
        let network = &self.peer.network;
        if self.answers.is_none() {
            let (bodies, from_here) = mpsc::channel(WINDOW);
            self.answers = Some(network.wire.appends(self.peer.route, from_here));
            self.bodies = Some(bodies);
        }
        let until = network.clock.now().saturating_add(network.append_timeout);
        self.flying.push_back(Flying::new(request, until));
        // The channel holds as many as may be on their way, so that only a closed one refuses.
        let bodies = self.bodies.as_ref();
        let sent = bodies.and_then(|to| to.try_send(format::append_request(request)).ok());
        let closed = || WireError::Unreachable("the stream of appends is closed".to_owned());
        sent.ok_or_else(closed)
    }

    fn answered(&mut self, body: Bytes) -> Rpc<M, (StreamAppendResult<Types<M>>, bool)> {
        let Some(flying) = self.flying.pop_front() else {
            return Err(unreachable::<M>("an answer without a request"));
        };
        let answer = format::read_append_response::<M>(body).map_err(unreachable::<M>)?;
        if answer.is_conflict() && flying.previous.is_none() {
            return Err(unreachable::<M>("a conflict without a request"));
        }
        self.peer.note::<M>(&flying, &answer)?;
        let whole = match &answer {
            AppendEntriesResponse::PartialSuccess(last) => *last == flying.last,
            AppendEntriesResponse::Success
            | AppendEntriesResponse::Conflict
            | AppendEntriesResponse::HigherVote(_) => true,
        };
        let result = answer.into_stream_result(flying.previous, flying.last);
        Ok((result, whole))
    }
}

#[cfg(test)]
mod tests;
