//! `GET /v1/openapi.json`: the description of the HTTP API.
//!
//! Requests and responses are not serde types, so nothing could be derived from them. Tests compare
//! the document's routes and parameters with the code, and `.ci/openapi` its schemas.

use std::future::ready;

use axum::response::{IntoResponse as _, Response};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use serde_json::Value;

use crate::Gateway;
use crate::call::Call;
use crate::middleware::origin::Public;
use crate::route::Route;
use crate::router::Routes;

const DOCUMENT: &str = include_str!("openapi.json");

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route {
        public: true,
        while_starting: Some(Box::new(|gateway, _, _| respond(gateway))),
        ..Route::get()
    };
    let handler = |call: Call, _| ready(Ok(respond(call.gateway())));
    routes.add("/v1/openapi.json", route, handler);
}

fn respond(gateway: &Gateway) -> Response {
    let headers = [
        (CONTENT_TYPE, "application/json"),
        (CACHE_CONTROL, "no-cache"),
    ];
    let mut response = match gateway.config().base_path.as_str() {
        "" => (headers, DOCUMENT).into_response(),
        base => {
            let server = format!(r#""url": {}"#, Value::from(base));
            (headers, DOCUMENT.replacen(r#""url": "/""#, &server, 1)).into_response()
        }
    };
    response.extensions_mut().insert(Public);
    response
}

#[cfg(test)]
mod tests;
