//! `GET /v1/client/FILE`: the sources of the JavaScript client, for pages without npm or a build.

use std::future::ready;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use fanfare_protocol::poll::etag_matches;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, StatusCode};

use crate::call::Call;
use crate::middleware::origin::Public;
use crate::route::Route;
use crate::router::Routes;

/// All source files, as the build script has found them.
static SCRIPTS: &[Script] = include!(concat!(env!("OUT_DIR"), "/scripts.rs"));

#[derive(Debug, PartialEq, Eq)]
struct Script {
    /// The path within the source directory, by which the files import each other.
    name: &'static str,
    /// The `ETag`.
    tag: &'static str,
    text: &'static str,
}

pub(super) fn add_routes(routes: &mut Routes) {
    for script in SCRIPTS {
        let route = Route {
            public: true,
            // A page cannot retry anything before it has loaded the client.
            while_starting: Some(Box::new(move |_, _, request| {
                script.respond(request.headers())
            })),
            ..Route::get()
        };
        let handler = move |call: Call, _| ready(Ok(script.respond(&call.headers)));
        routes.add(&format!("/v1/client/{}", script.name), route, handler);
    }
}

impl Script {
    /// Returns the file, or 304 if the browser has it. Browsers must always revalidate, because the
    /// files of two releases do not work together.
    fn respond(&self, request: &HeaderMap) -> Response {
        let seen = request
            .get(IF_NONE_MATCH)
            .and_then(|value| value.to_str().ok());
        let headers = [
            (CONTENT_TYPE, "text/javascript; charset=utf-8"),
            (CACHE_CONTROL, "no-cache"),
            (ETAG, self.tag),
        ];
        let mut response = if seen.is_some_and(|seen| etag_matches(seen, self.tag)) {
            (StatusCode::NOT_MODIFIED, headers).into_response()
        } else {
            (headers, Body::from(self.text)).into_response()
        };
        response.extensions_mut().insert(Public);
        response
    }
}

#[cfg(test)]
mod tests;
