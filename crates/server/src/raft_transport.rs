//! Connects the raft transport traits of `consensus` to the opaque raft calls of `rpc`, so that
//! neither crate depends on the other. The cluster's routes map each replica to its node.

use std::time::Duration;

use bytes::Bytes;
use fanfare_cluster::Routes;
use fanfare_consensus::{Call, GroupId, Kind, RaftServer, Route, Transport, TransportError};
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_rpc::client::{At, PeerClients};
use fanfare_rpc::raft::{Batched, RaftCall, RaftError, RaftHandler, RaftRoute};
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::mpsc;

/// Upper bound on the duration of a call. Raft's own deadlines are shorter.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The wire value of the snapshot call kind. Snapshots use the bulk connection.
const SNAPSHOT_KIND: u32 = 5;

/// Sends raft messages to other replicas.
#[derive(Clone)]
pub(crate) struct RaftTransport {
    pub(crate) routes: Routes,
    pub(crate) clients: PeerClients,
}

impl RaftTransport {
    fn find(&self, to: ReplicaId) -> Result<At, TransportError> {
        let target = self
            .routes
            .replica(to)
            .ok_or(TransportError::NoAddress(to))?;
        Ok(At {
            node: target.node,
            generation: target.generation,
            address: target.address,
        })
    }
}

impl Transport for RaftTransport {
    fn call(&self, call: Call) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let Call { route, kind, body } = call;
        let pending = self.find(route.to).map(|at| {
            let call = RaftCall {
                route: to_rpc(route, kind),
                body,
                bulk: kind == Kind::Fetch,
            };
            self.clients.raft(&at, call, CALL_TIMEOUT)
        });
        async move { pending?.await.map_err(from_rpc) }.boxed()
    }

    fn heartbeat(
        &self,
        route: Route,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        self.batched(Batched::Heartbeat, route, body)
    }

    fn append(
        &self,
        route: Route,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        self.batched(Batched::Append, route, body)
    }

    fn appends(
        &self,
        route: Route,
        bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        self.pipeline(route, Kind::Append, bodies)
    }

    fn snapshot(
        &self,
        route: Route,
        bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        self.pipeline(route, Kind::Snapshot, bodies)
    }
}

impl RaftTransport {
    fn batched(
        &self,
        kind: Batched,
        route: Route,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let pending = self.find(route.to).map(|at| {
            let route = to_rpc(route, Kind::Append);
            self.clients
                .raft_batched(kind, &at, route, body, CALL_TIMEOUT)
        });
        async move { pending?.await.map_err(from_rpc) }.boxed()
    }

    fn pipeline(
        &self,
        route: Route,
        kind: Kind,
        bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        match self.find(route.to) {
            Ok(at) => {
                let (route, bulk) = (to_rpc(route, kind), kind == Kind::Snapshot);
                self.clients
                    .raft_pipeline(&at, route, bulk, bodies, from_rpc)
            }
            Err(error) => {
                let (responses, rx) = mpsc::channel(1);
                // This cannot fail, because the channel is new and empty.
                drop(responses.try_send(Err(error)));
                rx
            }
        }
    }
}

/// Passes incoming raft calls to the replicas of this node.
pub(crate) struct RaftService(pub(crate) RaftServer);

impl RaftHandler for RaftService {
    fn serve(
        &self,
        _sender: NodeId,
        route: RaftRoute,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RaftError>> {
        let server = self.0.clone();
        async move {
            let (route, kind) = from_route(route)?;
            server
                .serve(Call { route, kind, body })
                .await
                .map_err(to_error)
        }
        .boxed()
    }

    fn serve_pipeline(
        &self,
        _sender: NodeId,
        route: RaftRoute,
        bodies: mpsc::Receiver<Bytes>,
        responses: mpsc::Sender<Result<Bytes, RaftError>>,
    ) -> BoxFuture<'static, ()> {
        let server = self.0.clone();
        async move {
            let (route, kind) = match from_route(route) {
                Ok(known) => known,
                // The send fails only if the caller has disconnected.
                Err(error) => return drop(responses.send(Err(error)).await),
            };
            let (inner, mut served) = mpsc::channel::<Result<Bytes, TransportError>>(8);
            // If the caller disconnects, this future drops its receiver, which stops the server.
            let forward = async move {
                while let Some(response) = served.recv().await {
                    if responses.send(response.map_err(to_error)).await.is_err() {
                        return;
                    }
                }
            };
            let serve = async {
                match kind {
                    Kind::Snapshot => server.serve_snapshot(route, bodies, inner).await,
                    Kind::Append | Kind::Vote | Kind::PreVote | Kind::Transfer | Kind::Fetch => {
                        server.serve_appends(route, bodies, inner).await;
                    }
                }
            };
            tokio::join!(serve, forward);
        }
        .boxed()
    }
}

fn to_rpc(route: Route, kind: Kind) -> RaftRoute {
    let shard = match route.group {
        GroupId::Meta => None,
        GroupId::Shard(shard) => Some(shard.0),
    };
    let kind = match kind {
        Kind::Append => 1,
        Kind::Vote => 2,
        Kind::PreVote => 3,
        Kind::Transfer => 4,
        Kind::Snapshot => SNAPSHOT_KIND,
        Kind::Fetch => 6,
    };
    RaftRoute {
        shard,
        from: route.from.0,
        to: route.to.0,
        kind,
    }
}

fn from_route(route: RaftRoute) -> Result<(Route, Kind), RaftError> {
    let kind = match route.kind {
        1 => Kind::Append,
        2 => Kind::Vote,
        3 => Kind::PreVote,
        4 => Kind::Transfer,
        SNAPSHOT_KIND => Kind::Snapshot,
        6 => Kind::Fetch,
        other => return Err(RaftError::Failed(format!("unknown kind of call: {other}"))),
    };
    let group = route
        .shard
        .map_or(GroupId::Meta, |shard| GroupId::Shard(ShardId(shard)));
    Ok((
        Route {
            group,
            from: ReplicaId(route.from),
            to: ReplicaId(route.to),
        },
        kind,
    ))
}

fn from_rpc(error: RaftError) -> TransportError {
    match error {
        RaftError::NotHere => TransportError::NotHere,
        RaftError::Timeout => TransportError::Timeout,
        RaftError::Refused(why) => TransportError::Refused(why),
        other @ (RaftError::UnknownNode
        | RaftError::Misdirected(_)
        | RaftError::Unreachable(_)
        | RaftError::Failed(_)) => TransportError::Unreachable(other.to_string()),
    }
}

fn to_error(error: TransportError) -> RaftError {
    match error {
        TransportError::NotHere => RaftError::NotHere,
        TransportError::Timeout => RaftError::Timeout,
        TransportError::NoAddress(_) => RaftError::UnknownNode,
        TransportError::Unreachable(why) | TransportError::Refused(why) => RaftError::Failed(why),
    }
}

#[cfg(test)]
mod tests;
