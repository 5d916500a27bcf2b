//! Opens the endpoints of a node: each is an accept loop over a tower service.

use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use fanfare_edge::Shortcut;
use fanfare_edge::config::SessionLimits;
use fanfare_host::{Listener, Shown, Tasks};
use fanfare_http::{ClientLimits, Limits, ListenerContext, accept};
use fanfare_rpc::client::ClientSettings;
use fanfare_rpc::identity::Local;
use fanfare_rpc::proof::Proof;
use fanfare_rpc::public::Remote;
use fanfare_rpc::server::{PeerServices, Routes, peer_routes};
use std::net::SocketAddr;

use super::behind::Behind;
use super::grpc_guard::guarded;
use super::shared::Shared;
use crate::config::Edge;
use crate::descriptors::DescriptorBudget;
use crate::metrics::{Exposition, Metrics};
use crate::ops::{self, Ops};
use crate::tls::Names;
use crate::wire::RaftService;

/// Serves peers and the operator, whom a node needs before it is a member.
pub(crate) fn serve_inner(
    ground: ListenerContext,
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
    let (tasks, limits) = (&shared.tracker, peer_limits());
    let judge = Judge {
        cluster: shared.config.cluster.clone(),
        local: shared.local.clone(),
        metrics: Arc::clone(&shared.metrics),
    };
    let peers = router(peers).layer(middleware::from_fn_with_state(Arc::new(judge), proven));
    open(ground, tasks, "peer", peer, Behind::new(|_| peers), limits);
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

/// Returns the limits of a listener that anyone can reach.
pub(crate) fn public_limits(connections: usize, edge: &Edge) -> Limits {
    Limits::public(connections, client_limits(edge))
}

fn client_limits(edge: &Edge) -> ClientLimits {
    ClientLimits {
        header_timeout: edge.header_timeout,
        idle_timeout: edge.idle_timeout,
        write_timeout: edge.socket_write_timeout(),
        head_bytes: SessionLimits::head_bytes(edge.max_topics),
    }
}

fn peer_limits() -> Limits {
    // A calling node sends no ping while it receives data. If only its own bytes are stuck, as during
    // TCP retransmission, this end must detect that, and as quickly as the caller would.
    let caller = ClientSettings::default();
    Limits::peers(
        DescriptorBudget::here().peers,
        caller.keep_alive,
        caller.keep_alive_timeout,
    )
}

/// Runs an accept loop.
pub(crate) fn open(
    ground: ListenerContext,
    tasks: &Tasks,
    name: &'static str,
    listener: Box<dyn Listener>,
    service: Behind,
    limits: Limits,
) {
    let connections = ground.tracker.clone();
    // A connection that fails is its own; an endpoint must stay open.
    let accepting = accept::<_, Shortcut>(name, listener, service, limits, ground);
    connections.spawn(tasks.watch(accepting));
}

#[test]
fn the_default_head_limit_fits_the_largest_token_and_cursor() {
    let (query, token, other_headers) = (12_000, 16 << 10, 1_000);
    assert!(client_limits(&Edge::default()).head_bytes > query + token + other_headers);
}
