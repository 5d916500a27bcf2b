//! Implements openraft's network traits over a `Transport`, with a timeout on each request.

mod pipeline;
mod spares;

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
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::acked::Acked;
use crate::raft_types::{LogId, Types, Vote};
use crate::silence::Contact;
use crate::snapshot::{Sender, SnapshotFile};
use crate::wal::{ReadProgress, Readers};
use crate::{
    Call, GroupId, Kind, Malformed, Route, StateMachine, Transport, TransportError, format,
};
use pipeline::{InFlight, Pipeline};
pub(crate) use spares::Spares;

type Rpc<M, T> = Result<T, RPCError<Types<M>>>;
type Responses<'s, M> = BoxStream<'s, Rpc<M, AppendResult<Types<M>>>>;

const SILENT: &str = "the leader is silent, because it has lost its majority";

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

/// The longest round trip of a leader's latest heartbeats. Clones share the same value.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoundTrips(Arc<Mutex<Duration>>);

impl RoundTrips {
    fn record(&self, took: Duration) {
        let mut longest = self.0.lock();
        *longest = took.max(*longest);
    }

    /// Returns the longest round trip since the previous call.
    pub(crate) fn take(&self) -> Duration {
        std::mem::take(&mut self.0.lock())
    }
}

/// Creates one replica's clients for its peers.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) wire: Arc<dyn Transport>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) group: GroupId,
    pub(crate) replica: ReplicaId,
    pub(crate) heartbeat_timeout: Duration,
    pub(crate) append_timeout: Duration,
    pub(crate) sender: Sender,
    pub(crate) acked: Acked,
    pub(crate) round_trips: RoundTrips,
    pub(crate) readers: Readers,
    pub(crate) kept: RetentionFloor,
    pub(crate) spares: Arc<Spares>,
    pub(crate) contact: watch::Receiver<Contact>,
}

impl<M: StateMachine> RaftNetworkFactory<Types<M>> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Peer {
        let peer = self.peer(target, false);
        // A client for a vote or a snapshot also counts as a reader, but only for that one call.
        self.readers.add(&peer.progress);
        peer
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
            progress: ReadProgress::default(),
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
    progress: ReadProgress,
}

fn unreachable<M: StateMachine>(error: impl ToString) -> RPCError<Types<M>> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

impl Peer {
    /// Fails during a silence, because each append renews the leader's lease at its receiver.
    fn check_silence<M: StateMachine>(&self) -> Rpc<M, ()> {
        match *self.network.contact.borrow() {
            Contact::Silent => Err(unreachable::<M>(SILENT)),
            Contact::Expected | Contact::Probing => Ok(()),
        }
    }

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

    /// Decodes the response to an append, and records the index that it acknowledges. If the peer
    /// has lost acknowledged entries, reports it as unreachable instead.
    fn read_response<M: StateMachine>(
        &self,
        sent: &InFlight,
        body: Bytes,
    ) -> Rpc<M, AppendResult<Types<M>>> {
        let (acked, to) = (&self.network.acked, self.route.to);
        let result = format::read_append_response::<M>(body, sent.previous, sent.last);
        let result = result.map_err(unreachable::<M>)?;
        match &result {
            Ok(Some(stored)) => {
                acked.stored(to, sent.term, stored.index);
                self.progress.pass(stored.index);
            }
            Err(AppendError::Conflict { log_id, .. })
                if acked.lacks(to, sent.term, log_id.index) =>
            {
                return Err(unreachable::<M>(
                    "it lacks entries that it had acknowledged",
                ));
            }
            Ok(None) | Err(_) => {}
        }
        Ok(result)
    }
}

impl<M: StateMachine> RaftNetworkV2<Types<M>> for Peer {
    type SnapshotData = SnapshotFile;

    /// Only heartbeats are sent this way, because entries go through a [`Pipeline`].
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types<M>>,
        _option: RPCOption,
    ) -> Rpc<M, AppendResult<Types<M>>> {
        self.check_silence::<M>()?;
        let Network { wire, clock, .. } = &self.network;
        let began = clock.now();
        let sent = wire.heartbeat(self.route, format::append_request(&request));
        // openraft sends no further heartbeat to the peer until this one has ended. Its suggested
        // timeout is one interval, but a later response still renews the lease of a busy leader.
        let response = fanfare_host::within(&**clock, self.network.heartbeat_timeout, sent).await;
        let response = response.unwrap_or(Err(TransportError::Timeout));
        self.network
            .round_trips
            .record(clock.now().saturating_sub(began));
        let body = response.map_err(unreachable::<M>)?;
        self.read_response(&InFlight::new(&request, Duration::ZERO), body)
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
        let pipeline = Pipeline::new(&*self, input);
        let responses: Responses<'s, M> = stream::unfold(Some(pipeline), |pipeline| async {
            let mut pipeline = pipeline?;
            let response = pipeline.next().await.transpose()?;
            let goes_on = matches!(response, Ok((_, true)));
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
        let mut contact = self.network.contact.clone();
        let is_silent = |contact: &Contact| *contact == Contact::Silent;
        let sent = tokio::select! { biased;
            true = async { contact.wait_for(is_silent).await.is_ok() } => {
                Some(Err(TransportError::Unreachable(SILENT.to_owned())))
            }
            sent = sender.send(&**wire, self.route, &vote, file, cancel) => sent,
        };
        match sent {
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

#[cfg(test)]
mod tests;
