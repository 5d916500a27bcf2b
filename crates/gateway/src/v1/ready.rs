//! `GET /v1/ready`: the health check for load balancers.
//!
//! It gives the same reason as the operator's endpoint, but without the addresses of other nodes.

use std::future::ready;

use axum::response::Response;
use http::{HeaderValue, StatusCode, header};

use super::pages::{PLAIN_TEXT, text};
use crate::Gateway;
use crate::call::Call;
use crate::route::Route;
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    let handler = |call: Call, _| ready(Ok(respond(call.gateway())));
    routes.add("/v1/ready", Route::health_check(respond), handler);
}

/// Returns 200 if clients should be sent to this node, or else 503 with the reason.
fn respond(gateway: &Gateway) -> Response {
    let (status, body) = match (gateway.deps().ready)() {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not ready: {why}\n"),
        ),
    };
    let mut response = text(PLAIN_TEXT, body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests;
