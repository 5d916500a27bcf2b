//! The steps that every HTTP request passes through, from the outside in:
//!
//! 1. `context` assigns the request id, classifies the origin and adds the common response headers.
//! 2. `readiness` asks clients to retry while the node is starting.
//! 3. `guard` checks the host, method, origin and rate limit, and renders the handler's errors.
//!
//! They share one axum layer, because each layer boxes a future and clones a service per request.

pub(crate) mod context;
pub(crate) mod guard;
mod host;
pub(crate) mod origin;
mod readiness;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::any;

use crate::Gateway;
use crate::route::Route;
use context::RequestContext;

/// Returns a router that serves one path behind the middleware.
pub(crate) fn mount<T: 'static>(
    gateway: &Gateway,
    path: &str,
    route: Route,
    handler: impl Handler<T, ()>,
) -> Router {
    // The guard handles methods, because axum's responses to OPTIONS, HEAD and unsupported methods
    // differ from those of the protocol.
    let router = Router::new().route(path, any(handler));
    with_layer(router, gateway, route)
}

// Not generic, so that the layer is compiled once and not for each handler.
fn with_layer(router: Router, gateway: &Gateway, route: Route) -> Router {
    let state = (gateway.clone(), Arc::new(route));
    router.route_layer(from_fn_with_state(state, route_layer))
}

/// Returns a router that responds to all unknown paths.
pub(crate) fn fallback(gateway: &Gateway) -> Router {
    let layer = from_fn_with_state(gateway.clone(), fallback_layer);
    Router::new().fallback(guard::not_found).layer(layer)
}

/// Applies the middleware for pages that are not part of any protocol.
pub(crate) fn pages(gateway: &Gateway, pages: Router) -> Router {
    pages.layer(from_fn_with_state(gateway.clone(), page_layer))
}

async fn route_layer(
    State((gateway, route)): State<(Gateway, Arc<Route>)>,
    mut request: Request,
    next: Next,
) -> Response {
    let context = RequestContext::attach(gateway, &mut request);
    let response = match readiness::check(&context, &route, &request) {
        Some(response) => response,
        None => guard::run(&context, &route, request, next).await,
    };
    context.finish(response)
}

async fn fallback_layer(
    State(gateway): State<Gateway>,
    mut request: Request,
    next: Next,
) -> Response {
    let context = RequestContext::attach(gateway, &mut request);
    let not_ready = readiness::check(&context, &guard::unknown_route(), &request);
    let response = match not_ready {
        Some(response) => response,
        None => next.run(request).await,
    };
    context.finish(response)
}

async fn page_layer(State(gateway): State<Gateway>, mut request: Request, next: Next) -> Response {
    let context = RequestContext::attach(gateway, &mut request);
    let response = match guard::check_page(&context, &request) {
        Some(response) => response,
        None => next.run(request).await,
    };
    context.finish(response)
}
