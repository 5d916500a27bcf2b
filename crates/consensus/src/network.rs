//! Implements openraft's network traits over a `Transport`, with a timeout on each request.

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
use crate::{
    Call, GroupId, Kind, Malformed, Route, StateMachine, Transport, TransportError, format,
};

/// The maximum number of appends in flight to one replica. Each is at most about 4 MiB, so this
/// also bounds the bytes.
const WINDOW: usize = 8;

/// How long a commit notification waits for an append to piggyback on. Without the delay, each
/// isolated entry would cost two requests for each follower. Until a follower has applied an entry,
/// history reads of it go to the leader.
const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(50);

type Rpc<M, T> = Result<T, RPCError<Types<M>>>;
type Responses<'s, M> = BoxStream<'s, Rpc<M, StreamAppendResult<Types<M>>>>;

/// The lowest index that replication streams may still read. Clones share the same value.
///
/// openraft does not purge entries that a stream is still sending. To force a purge, streams that
/// need earlier entries are ended, and their followers receive a snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetentionFloor(Arc<AtomicU64>);

impl RetentionFloor {
    /// Ends the streams that need any entry up to `index`.
    pub(crate) fn behind(&self, index: u64) {
        self.0.fetch_max(index.saturating_add(1), Ordering::Relaxed);
    }

    /// Returns true if all entries after `previous` may still be sent.
    fn serves(&self, previous: Option<LogId>) -> bool {
        previous.map_or(0, |id| id.index + 1) >= self.0.load(Ordering::Relaxed)
    }
}

/// Creates one replica's clients for its peers.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) wire: Arc<dyn Transport>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) group: GroupId,
    pub(crate) replica: ReplicaId,
    pub(crate) append_timeout: Duration,
    pub(crate) sender: Sender,
    pub(crate) acked: Acked,
    pub(crate) kept: RetentionFloor,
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

/// The client for one peer replica.
pub(crate) struct Peer {
    network: Network,
    route: Route,
    /// Whether each append is a separate call. Opening a pipeline for a single heartbeat would cost
    /// more.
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
        let response = fanfare_host::within(&*self.network.clock, within, call).await;
        let response = response.unwrap_or(Err(TransportError::Timeout));
        read(response.map_err(unreachable::<M>)?).map_err(unreachable::<M>)
    }

    /// Records the index that a response acknowledges. If the peer has lost acknowledged entries,
    /// reports it as unreachable instead.
    fn note<M: StateMachine>(
        &self,
        in_flight: &InFlight,
        response: &AppendEntriesResponse<Types<M>>,
    ) -> Rpc<M, ()> {
        let (acked, to) = (&self.network.acked, self.route.to);
        let stored = match response {
            AppendEntriesResponse::Success => in_flight.last,
            AppendEntriesResponse::PartialSuccess(last) => *last,
            AppendEntriesResponse::HigherVote(_) => None,
            AppendEntriesResponse::Conflict => {
                let lacks = in_flight.previous.map(|at| at.index);
                return match lacks.is_some_and(|index| acked.lacks(to, in_flight.term, index)) {
                    true => Err(unreachable::<M>(
                        "it lacks entries that it had acknowledged",
                    )),
                    false => Ok(()),
                };
            }
        };
        if let Some(stored) = stored {
            acked.stored(to, in_flight.term, stored.index);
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
        let response = if request.entries.is_empty() {
            // openraft times out heartbeats itself, so they need no timer here.
            let response = self.network.wire.heartbeat(self.route, body).await;
            read(response.map_err(unreachable::<M>)?).map_err(unreachable::<M>)?
        } else {
            // openraft's timeout is the heartbeat interval, which is too short for entries on a
            // busy disk.
            let within = self.network.append_timeout;
            self.call(Kind::Append, body, within, read).await?
        };
        let in_flight = InFlight::new(&request, Duration::ZERO);
        self.note::<M>(&in_flight, &response)?;
        Ok(response)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<M, Responses<'s, M>>>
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
            responses: None,
            in_flight: VecDeque::with_capacity(WINDOW),
            commit_notice: None::<(AppendEntriesRequest<Types<M>>, Duration)>,
        };
        let responses: Responses<'s, M> = stream::unfold(Some(pipeline), |pipeline| async {
            let mut pipeline = pipeline?;
            let response = pipeline.next().await.transpose()?;
            let goes_on = matches!(response, Ok((Ok(_), true)));
            let response = response.map(|(response, _)| response);
            Some((response, goes_on.then_some(pipeline)))
        })
        .boxed();
        Box::pin(async move { Ok(responses) })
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
            // Always report `Unreachable`, because openraft retries other errors without a backoff.
            Some(Err(error)) => Err(StreamingError::Unreachable(Unreachable::from_string(error))),
        }
    }
}

/// An append that is waiting for its response.
struct InFlight {
    /// The leader's term.
    term: u64,
    previous: Option<LogId>,
    last: Option<LogId>,
    until: Duration,
    /// Whether its response is hidden from openraft: see [`Pipeline::outdate`].
    outdated: bool,
}

impl InFlight {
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

/// A pipeline of appends to one replica. Several can be in flight, and responses arrive in order.
struct Pipeline<'p, M: StateMachine, S> {
    peer: &'p Peer,
    /// openraft's requests, or `None` once that stream has ended.
    input: Option<S>,
    bodies: Option<mpsc::Sender<Bytes>>,
    /// This is `None` until the first append, which openraft delays with a backoff after a failure.
    /// Opening the stream earlier would reconnect to an unreachable replica in a tight loop.
    responses: Option<mpsc::Receiver<Result<Bytes, TransportError>>>,
    in_flight: VecDeque<InFlight>,
    /// A delayed commit notification, which is a request without entries, and its send deadline. A
    /// later request supersedes it, and the response to that request counts for both.
    commit_notice: Option<(AppendEntriesRequest<Types<M>>, Duration)>,
}

/// An event that wakes the pipeline.
enum Event<R> {
    Response(Option<Result<Bytes, TransportError>>),
    TimedOut,
    CommitNotice,
    Request(Option<R>),
}

impl<M: StateMachine, S> Pipeline<'_, M, S> {
    /// Returns the next response and whether more may follow, or `None` once every request has a
    /// response.
    async fn next(&mut self) -> Rpc<M, Option<(StreamAppendResult<Types<M>>, bool)>>
    where
        S: Stream<Item = AppendEntriesRequest<Types<M>>> + Send + Unpin,
    {
        loop {
            let clock = &self.peer.network.clock;
            if self.in_flight.is_empty() && self.input.is_none() {
                return Ok(None);
            }
            if let Some(oldest) = self.in_flight.front()
                && !self.peer.network.kept.serves(oldest.previous)
            {
                let why = "the log has no room for a replica that is so far behind";
                return Err(unreachable::<M>(why));
            }
            let commit_notice = self.commit_notice.as_ref().map(|(_, at)| *at);
            let oldest = self.in_flight.front().map(|in_flight| in_flight.until);
            let full = self.in_flight.len() >= WINDOW;
            let event = tokio::select! {
                biased;
                response = async {
                    match &mut self.responses {
                        Some(responses) => responses.recv().await,
                        None => std::future::pending().await,
                    }
                } => Event::Response(response),
                () = async { clock.sleep_until(oldest.unwrap_or_default()).await },
                    if oldest.is_some() => Event::TimedOut,
                () = async { clock.sleep_until(commit_notice.unwrap_or_default()).await },
                    if commit_notice.is_some() => Event::CommitNotice,
                request = async {
                    match &mut self.input {
                        Some(input) => input.next().await,
                        None => None,
                    }
                }, if !full && self.input.is_some() => Event::Request(request),
            };
            match event {
                Event::Request(None) => {
                    self.send_commit_notice()?;
                    self.input = None;
                    self.bodies = None;
                }
                Event::CommitNotice => self.send_commit_notice()?,
                Event::Request(Some(request)) => {
                    if !self.outdate(&request) && self.may_wait(&request) {
                        let at = commit_notice
                            .unwrap_or_else(|| clock.now().saturating_add(COMMIT_NOTICE_DELAY));
                        self.commit_notice = Some((request, at));
                        continue;
                    }
                    self.commit_notice = None;
                    self.send(&request)?;
                }
                Event::TimedOut => return Err(unreachable::<M>(TransportError::Timeout)),
                Event::Response(None) => {
                    let ended =
                        TransportError::Unreachable("the stream of appends ended".to_owned());
                    return Err(unreachable::<M>(ended));
                }
                Event::Response(Some(Err(error))) => return Err(unreachable::<M>(error)),
                Event::Response(Some(Ok(body))) => {
                    let outdated = self
                        .in_flight
                        .front()
                        .is_some_and(|in_flight| in_flight.outdated);
                    let response = self.handle_response(body)?;
                    if !(outdated && matches!(response, (Ok(_), true))) {
                        return Ok(Some(response));
                    }
                }
            }
        }
    }

    /// Hides the responses to older in-flight appends that end at the same entry as `request`.
    /// Returns true if there are any, in which case `request` must be sent immediately.
    ///
    /// openraft matches a response to the latest request that ends at the same entry, and takes it
    /// as proof that the peer still followed this leader when that request was sent. A long-delayed
    /// response could therefore confirm a deposed leader. A difference within `COMMIT_NOTICE_DELAY`
    /// is harmless, because a follower that has just received an append does not vote for another
    /// leader.
    fn outdate(&mut self, request: &AppendEntriesRequest<Types<M>>) -> bool {
        if !request.entries.is_empty() {
            return false;
        }
        let network = &self.peer.network;
        let until = network.clock.now().saturating_add(network.append_timeout);
        let mut any = false;
        for in_flight in &mut self.in_flight {
            if in_flight.last == request.prev_log_id
                && until.saturating_sub(in_flight.until) > COMMIT_NOTICE_DELAY
            {
                (in_flight.outdated, any) = (true, true);
            }
        }
        any
    }

    /// Returns true if `request` is a commit notification that may be delayed. The first request of
    /// a stream is never delayed, because its response locates the peer's log. Nor are those of the
    /// metadata group, whose commits every node waits for.
    fn may_wait(&self, request: &AppendEntriesRequest<Types<M>>) -> bool {
        let of_shard = self.peer.route.group != GroupId::Meta;
        of_shard && request.entries.is_empty() && self.responses.is_some()
    }

    fn send_commit_notice(&mut self) -> Rpc<M, ()> {
        match self.commit_notice.take() {
            Some((request, _)) => self.send(&request),
            None => Ok(()),
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<Types<M>>) -> Rpc<M, ()> {
        let network = &self.peer.network;
        if self.responses.is_none() {
            let (bodies, from_here) = mpsc::channel(WINDOW);
            self.responses = Some(network.wire.appends(self.peer.route, from_here));
            self.bodies = Some(bodies);
        }
        let until = network.clock.now().saturating_add(network.append_timeout);
        self.in_flight.push_back(InFlight::new(request, until));
        // The channel's capacity equals the window, so sending only fails if it is closed.
        let bodies = self.bodies.as_ref();
        let sent = bodies.and_then(|to| to.try_send(format::append_request(request)).ok());
        let closed = || TransportError::Unreachable("the stream of appends is closed".to_owned());
        sent.ok_or_else(closed).map_err(unreachable::<M>)
    }

    fn handle_response(&mut self, body: Bytes) -> Rpc<M, (StreamAppendResult<Types<M>>, bool)> {
        let Some(in_flight) = self.in_flight.pop_front() else {
            return Err(unreachable::<M>("a response without a request"));
        };
        let response = format::read_append_response::<M>(body).map_err(unreachable::<M>)?;
        if response.is_conflict() && in_flight.previous.is_none() {
            return Err(unreachable::<M>("a conflict without a request"));
        }
        self.peer.note::<M>(&in_flight, &response)?;
        let whole = match &response {
            AppendEntriesResponse::PartialSuccess(last) => *last == in_flight.last,
            AppendEntriesResponse::Success
            | AppendEntriesResponse::Conflict
            | AppendEntriesResponse::HigherVote(_) => true,
        };
        let result = response.into_stream_result(in_flight.previous, in_flight.last);
        Ok((result, whole))
    }
}

#[cfg(test)]
mod tests;
