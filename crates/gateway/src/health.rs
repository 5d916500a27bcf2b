//! The health checks of the servers that dialects replace. They report the same as `/v1/ready`.

use std::future::ready;

use axum::Json;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::CACHE_CONTROL;
use serde_json::json;

use crate::Gateway;
use crate::call::Call;
use crate::route::Route;
use crate::router::Routes;

/// The paths of Reverb, soketi, Centrifugo and Mercure.
pub(crate) const PATHS: [&str; 4] = ["/up", "/ready", "/health", "/healthz"];

pub(crate) fn add_routes(routes: &mut Routes, prefix: &str) {
    for path in PATHS {
        add_route(routes, &format!("{prefix}{path}"));
    }
}

/// Serves a health check, unless another dialect has one at this path.
pub(crate) fn add_route(routes: &mut Routes, path: &str) {
    if routes.health_checks.insert(path.to_owned()) {
        let handler = |call: Call, _| ready(Ok(respond(call.gateway())));
        routes.add(path, Route::health_check(respond), handler);
    }
}

/// The body has Reverb's form. Commands tell by it that this is not `/healthz` of the ops port.
fn respond(gateway: &Gateway) -> Response {
    let (status, health) = match (gateway.deps().ready)() {
        Ok(()) => (StatusCode::OK, "OK".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}")),
    };
    let body = Json(json!({"health": health}));
    (status, [(CACHE_CONTROL, "no-store")], body).into_response()
}

#[cfg(test)]
mod tests;
