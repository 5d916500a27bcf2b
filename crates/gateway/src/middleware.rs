//! The steps that every HTTP request passes through, from the outside in:
//!
//! 1. `context` assigns the request id, classifies the origin and adds the common response headers.
//! 2. `readiness` holds requests while the node is starting, and then asks clients to retry.
//! 3. `guard` checks the host, method, origin and rate limit.

pub(crate) mod context;
pub(crate) mod guard;
pub(crate) mod host;
pub(crate) mod origin;
pub(crate) mod readiness;

use std::ops::ControlFlow;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use fanfare_edge::auth::Client;

use crate::Gateway;
use crate::route::{OriginRule, Route};
use context::RequestContext;

/// Returns the client of a request that may reach its handler, or else the response.
pub(crate) fn check(
    context: &RequestContext,
    route: &Route,
    request: &Request,
) -> ControlFlow<Response, Client> {
    match readiness::check(context, route, request) {
        Some(response) => ControlFlow::Break(response),
        None => guard::run(context, route, request),
    }
}

/// Responds to a request for an unknown path.
pub(crate) fn no_route(context: &RequestContext, request: &Request) -> Response {
    readiness::check(context, &guard::unknown_route(), request)
        .unwrap_or_else(|| guard::not_found(context, request))
}

/// Applies the middleware for pages that are not part of any protocol.
pub(crate) fn pages(gateway: &Gateway, pages: Router) -> Router {
    pages.layer(from_fn_with_state(gateway.clone(), page_layer))
}

async fn page_layer(State(gateway): State<Gateway>, request: Request, next: Next) -> Response {
    let context = RequestContext::of(gateway, &request, OriginRule::Edge);
    let response = match guard::check_page(&context, &request) {
        Some(response) => response,
        None => next.run(request).await,
    };
    context.finish(response)
}
