//! Holds requests for a moment while the node is starting. Then it responds with `not_ready`, in the
//! format that makes each route's clients retry.

use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use http::Method;

use super::context::RequestContext;
use super::guard::check_host_and_preflight;
use crate::Gateway;
use crate::config::{EarlyRequest, Hold};
use crate::route::Route;

/// The extension of a request that was held for this long.
#[derive(Clone, Copy)]
pub(crate) struct HeldFor(pub(crate) Duration);

/// Returns the wait of a request that a starting node would refuse, unless the node holds no more.
pub(crate) fn hold(gateway: &Gateway, route: &Route, request: &Request) -> Option<Hold> {
    if gateway.started().is_some()
        || route.while_starting.is_some()
        || request.method() == Method::OPTIONS
    {
        return None;
    }
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    let seconds = parameters.find_map(|pair| pair.strip_prefix("timeout=")?.parse().ok());
    (gateway.deps().hold)(EarlyRequest {
        opens_session: route.opens_session(request.method()),
        timeout: seconds.map(Duration::from_secs),
    })
}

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
