//! Opens the endpoints of a node: each is an accept loop over a tower service.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use fanfare_host::{Listener, Shown, Tasks};
use fanfare_rpc::identity::Local;
use fanfare_rpc::proof::Proof;
use fanfare_rpc::public::Remote;
use fanfare_rpc::server::{PeerServices, Routes, peer_routes};
use std::net::SocketAddr;
use tower::Service;

use super::behind::Behind;
use super::grpc_guard::guarded;
use super::shared::Shared;
use crate::accept::{Limits, accept};
use crate::crowd::Room;
use crate::ground::Ground;
use crate::metrics::{Exposition, Metrics};
use crate::ops::{self, Ops};
use crate::tls::Names;
use crate::wire::RaftService;

/// Serves peers and the operator, whom a node needs before it is a member.
pub(crate) fn serve_inner(
    ground: Ground,
    shared: &Arc<Shared>,
    peer: Box<dyn Listener>,
    operators: &Behind,
    extra: Router,
) {
    let peers = peer_routes(PeerServices {
        local: shared.local.clone(),
        peer: Arc::new(shared.own.clone()),
        raft: Arc::new(RaftService(shared.groups.server.clone())),
        members: shared.cluster.members(),
        tasks: shared.tracker.unwatched(),
        close: shared.close.clone(),
    });
    let (tasks, limits) = (&shared.tracker, Limits::peers(Room::here().peers));
    let judge = Judge {
        cluster: shared.config.cluster.clone(),
        local: shared.local.clone(),
        metrics: Arc::clone(&shared.metrics),
    };
    let peers = router(peers).layer(middleware::from_fn_with_state(Arc::new(judge), proven));
    open(ground, tasks, "peer", peer, peers, limits);
    let state = Ops {
        health: shared.health.clone(),
        metrics: Exposition::new(Arc::clone(&shared.metrics)),
        cluster: shared.cluster.clone(),
        close: shared.close.clone(),
    };
    let gate = ops::Gate::new(&shared.config.ops);
    operators.serve(ops::router(Arc::new(state), extra, gate));
}

/// Compares what nodes say with what their certificates do.
struct Judge {
    cluster: String,
    local: Local,
    metrics: Arc<Metrics>,
}

/// Takes calls from whom they say they are from, where nodes prove that.
async fn proven(State(judge): State<Arc<Judge>>, mut request: Request, next: Next) -> Response {
    let Some(shown) = request.extensions().get::<Shown>().cloned() else {
        return next.run(request).await;
    };
    let of_call = Arc::clone(&judge);
    let proof = Proof(Arc::new(move |node| {
        let is = shown.is_for(&Names::of(&of_call.cluster, node).node);
        if !is {
            of_call.metrics.impostors.inc();
            tracing::warn!(
                node,
                "a request claimed to come from a node, but its certificate belongs to another one"
            );
        }
        is
    }));
    if let Some(refused) = judge.local.impostor(request.headers(), &proof) {
        return refused;
    }
    request.extensions_mut().insert(proof);
    next.run(request).await
}

/// A tonic service as a router that tells its calls where they come from.
pub(crate) fn router(routes: Routes) -> Router {
    let remote = |mut request: Request| async move {
        let from = request
            .extensions()
            .get::<ConnectInfo<SocketAddr>>()
            .map(|from| from.0);
        if let Some(from) = from {
            request.extensions_mut().insert(Remote(from));
        }
        request
    };
    guarded(routes.into_axum_router()).layer(axum::middleware::map_request(remote))
}

/// Runs an accept loop.
pub(crate) fn open<S>(
    ground: Ground,
    tasks: &Tasks,
    name: &'static str,
    listener: Box<dyn Listener>,
    service: S,
    limits: Limits,
) where
    S: Service<Request, Response = Response, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    let connections = ground.tracker.clone();
    // A connection that fails is its own; an endpoint must stay open.
    let accepting = accept(name, listener, service, limits, ground);
    connections.spawn(tasks.watch(accepting));
}
