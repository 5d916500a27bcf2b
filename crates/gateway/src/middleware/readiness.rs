//! Responds with `not_ready` while the node is starting, in the format that makes each route's
//! clients retry.

use axum::extract::Request;
use axum::response::Response;

use super::context::RequestContext;
use super::guard::check_host_and_preflight;
use crate::route::Route;

/// Returns the response for a node that is starting, or `None` once it has started.
pub(super) fn check(
    context: &RequestContext,
    route: &Route,
    request: &Request,
) -> Option<Response> {
    let RequestContext { gateway, id, .. } = context;
    if gateway.started().is_some() {
        return None;
    }
    if let Some(respond) = &route.while_starting {
        return Some(respond(gateway, id, request));
    }
    check_host_and_preflight(context, route, request)
        .or_else(|| Some(route.refuse(gateway, id, request, &(gateway.deps().starting)())))
}

#[cfg(test)]
mod tests;
