//! The in-memory network of a test cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::id::ReplicaId;
use fanfare_host::Tasks;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::{Call, Kind, RaftServer, Route, Transport, TransportError};

/// An in-memory network that connects the nodes' servers and can isolate replicas.
#[derive(Clone, Default)]
pub(crate) struct TestNetwork {
    pub(super) servers: Arc<Mutex<BTreeMap<ReplicaId, RaftServer>>>,
    pub(super) cut: Arc<Mutex<BTreeSet<ReplicaId>>>,
    /// The connections that are refused, by caller and callee.
    pub(super) refused: Arc<Mutex<BTreeSet<(ReplicaId, ReplicaId)>>>,
    /// The number of pre-votes that got a response.
    pub(super) pre_votes: Arc<AtomicU64>,
    /// Whether appends and heartbeats are dropped. Votes still get through.
    pub(super) mute: Arc<AtomicBool>,
    pub(super) tasks: Tasks,
    /// The number of append streams opened so far.
    pub(super) streams: Arc<AtomicU64>,
    /// The number of appends sent, on streams or as calls.
    pub(super) appends: Arc<AtomicU64>,
    /// When each leader sent heartbeats.
    pub(super) heartbeats: Arc<Mutex<BTreeMap<ReplicaId, BTreeSet<Instant>>>>,
    /// How long the response to a heartbeat takes.
    pub(super) heartbeat_delay: Arc<Mutex<Option<Duration>>>,
    /// A hook that modifies snapshot messages in transit.
    pub(super) pieces: Arc<Mutex<Option<SnapshotFilter>>>,
}

/// Modifies a snapshot message, or returns `None` to break the connection.
pub(super) type SnapshotFilter = Box<dyn FnMut(Bytes) -> Option<Bytes> + Send>;

impl TestNetwork {
    fn raft(&self, route: Route) -> Result<RaftServer, TransportError> {
        if self.refused.lock().contains(&(route.from, route.to)) {
            return Err(TransportError::Refused("refused".to_owned()));
        }
        let cut = self.cut.lock();
        if cut.contains(&route.from) || cut.contains(&route.to) {
            return Err(TransportError::Unreachable("cut".to_owned()));
        }
        self.servers
            .lock()
            .get(&route.to)
            .cloned()
            .ok_or(TransportError::NoAddress(route.to))
    }

    fn entries(&self, kind: Kind) -> Result<(), TransportError> {
        match kind == Kind::Append && self.mute.load(Ordering::SeqCst) {
            true => Err(TransportError::Unreachable("mute".to_owned())),
            false => Ok(()),
        }
    }

    async fn carry(self, call: Call) -> Result<Bytes, TransportError> {
        let (route, kind) = (call.route, call.kind);
        self.entries(kind)?;
        let response = self.raft(route)?.serve(call).await?;
        self.raft(route)?;
        if kind == Kind::PreVote {
            self.pre_votes.fetch_add(1, Ordering::Relaxed);
        }
        Ok(response)
    }
}

impl Transport for TestNetwork {
    fn call(&self, call: Call) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        Box::pin(self.clone().carry(call))
    }

    fn append(
        &self,
        route: Route,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        self.appends.fetch_add(1, Ordering::Relaxed);
        let kind = Kind::Append;
        self.call(Call { route, kind, body })
    }

    #[expect(clippy::disallowed_methods, reason = "the nodes have separate clocks")]
    fn heartbeat(
        &self,
        route: Route,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let mut sent = self.heartbeats.lock();
        sent.entry(route.from).or_default().insert(Instant::now());
        let (kind, delay) = (Kind::Append, *self.heartbeat_delay.lock());
        let call = self.call(Call { route, kind, body });
        Box::pin(async move {
            let response = call.await;
            if let Some(delay) = delay {
                tokio::time::sleep(delay).await;
            }
            response
        })
    }

    fn snapshot(
        &self,
        route: Route,
        mut bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        let (responses, to_caller) = mpsc::channel(8);
        let (to_raft, raft_bodies) = mpsc::channel(1);
        let network = self.clone();
        self.tasks.spawn(async move {
            let server = match network.raft(route) {
                Ok(server) => server,
                Err(error) => return drop(responses.send(Err(error)).await),
            };
            let carry = async {
                while let Some(body) = bodies.recv().await {
                    let body = match &mut *network.pieces.lock() {
                        Some(change) => change(body),
                        None => Some(body),
                    };
                    let Some(body) = body.filter(|_| network.raft(route).is_ok()) else {
                        break;
                    };
                    if to_raft.send(body).await.is_err() {
                        break;
                    }
                }
                drop(to_raft);
            };
            tokio::join!(server.serve_snapshot(route, raft_bodies, responses), carry);
        });
        to_caller
    }

    fn appends(
        &self,
        route: Route,
        mut bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        self.streams.fetch_add(1, Ordering::Relaxed);
        let (responses, to_caller) = mpsc::channel(1);
        let (to_raft, raft_bodies) = mpsc::channel(1);
        let (raft_responses, mut from_raft) = mpsc::channel(1);
        let network = self.clone();
        self.tasks.spawn(async move {
            let server = match network.entries(Kind::Append).and_then(|()| network.raft(route)) {
                Ok(server) => server,
                Err(error) => return drop(responses.send(Err(error)).await),
            };
            let mut to_raft = Some(to_raft);
            let mut serving = pin!(server.serve_appends(route, raft_bodies, raft_responses));
            let mut served = false;
            loop {
                tokio::select! {
                    biased;
                    response = from_raft.recv() => match response {
                        Some(response) if network.raft(route).is_ok() => {
                            if responses.send(response).await.is_err() {
                                return;
                            }
                        }
                        _ => return,
                    },
                    () = &mut serving, if !served => served = true,
                    body = bodies.recv(), if to_raft.is_some() => match (body, &to_raft) {
                        (Some(body), Some(to))
                            if network.raft(route).is_ok() && network.entries(Kind::Append).is_ok() =>
                        {
                            network.appends.fetch_add(1, Ordering::Relaxed);
                            if to.send(body).await.is_err() {
                                return;
                            }
                        }
                        _ => to_raft = None,
                    },
                }
            }
        });
        to_caller
    }
}
