//! The layers that every HTTP request passes through, from the outside in:
//!
//! 1. `context` assigns the request id, classifies the origin and adds the common response headers.
//! 2. `readiness` asks clients to retry while the node is starting.
//! 3. `guard` checks the host, method, origin and rate limit, and renders the handler's errors.

pub(crate) mod context;
pub(crate) mod guard;
mod host;
pub(crate) mod origin;
mod readiness;

use std::sync::Arc;

use axum::Router;
use axum::handler::Handler;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::any;

use crate::Gateway;
use crate::route::Route;

/// Returns a router that serves one path behind all layers.
pub(crate) fn mount<T: 'static>(
    gateway: &Gateway,
    path: &str,
    route: Route,
    handler: impl Handler<T, ()>,
) -> Router {
    // The guard handles methods, because axum's responses to OPTIONS, HEAD and unsupported methods
    // differ from those of the protocol.
    let router = Router::new().route(path, any(handler));
    with_layers(router, gateway, Arc::new(route))
}

// Not generic, so that the layers are compiled once and not for each handler.
fn with_layers(router: Router, gateway: &Gateway, route: Arc<Route>) -> Router {
    router.route_layer((
        from_fn_with_state(gateway.clone(), context::layer),
        from_fn_with_state(route.clone(), readiness::layer),
        from_fn_with_state(route, guard::layer),
    ))
}

/// Returns a router that responds to all unknown paths.
pub(crate) fn fallback(gateway: &Gateway) -> Router {
    let route = Arc::new(guard::unknown_route());
    Router::new().fallback(guard::not_found).layer((
        from_fn_with_state(gateway.clone(), context::layer),
        from_fn_with_state(route, readiness::layer),
    ))
}

/// Applies the layers for pages that are not part of any protocol.
pub(crate) fn pages(gateway: &Gateway, pages: Router) -> Router {
    pages.layer((
        from_fn_with_state(gateway.clone(), context::layer),
        from_fn(guard::page_layer),
    ))
}
