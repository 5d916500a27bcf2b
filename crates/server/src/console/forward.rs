//! Passes the console's requests to the router of the client port, so that they have the same
//! validation, limits and audit lines as any other request.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use fanfare_gateway::ConsoleRequest;
use http::{StatusCode, header};

use super::ConsoleState;

/// The header for the admin credential, because `Authorization` carries `ops.token`.
const ADMIN_AUTHORIZATION: &str = "fanfare-admin-authorization";

pub(super) async fn to_gateway(
    State(console): State<Arc<ConsoleState>>,
    Path(route): Path<String>,
    request: Request,
) -> Response {
    let path = format!("/v1/{route}");
    let is_allowed = console.gateway.console_paths().contains(&path);
    let Some(request) = rewrite(&path, request).filter(|_| is_allowed) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let responding = console.gateway.respond(request);
    let Some(Ok(mut response)) = console.close.run_until_cancelled(responding).await else {
        return (StatusCode::SERVICE_UNAVAILABLE, "this node is stopping\n").into_response();
    };
    // A shortcut would serve later requests of this connection without the gate.
    response.extensions_mut().clear();
    let headers = response.headers_mut();
    headers.remove(header::ACCESS_CONTROL_ALLOW_ORIGIN);
    response
}

/// Builds the request for the gateway. It has no `Host` or `Origin`, which the gate has checked by
/// the rules of the ops port, and no cookies.
fn rewrite(path: &str, request: Request) -> Option<Request> {
    let (parts, body) = request.into_parts();
    let query = parts.uri.query().unwrap_or_default();
    let mut inner = Request::builder()
        .method(parts.method)
        .uri(format!("{path}?{query}"))
        .extension(ConsoleRequest);
    if let Some(peer) = parts.extensions.get::<ConnectInfo<SocketAddr>>() {
        inner = inner.extension(*peer);
    }
    if let Some(credential) = parts.headers.get(ADMIN_AUTHORIZATION) {
        inner = inner.header(header::AUTHORIZATION, credential);
    }
    for name in ["content-type", "content-length", "user-agent"] {
        if let Some(value) = parts.headers.get(name) {
            inner = inner.header(name, value);
        }
    }
    inner.body(body).ok()
}

#[cfg(test)]
mod tests;
