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
mod tests {
    use http::Request;

    use super::*;
    use crate::testing::Fixture;

    fn named(name: &str) -> Option<&'static Script> {
        SCRIPTS.iter().find(|script| script.name == name)
    }

    #[tokio::test(start_paused = true)]
    async fn any_origin_can_import_the_client_and_revalidate_it() {
        let fixture = Fixture::start().await;
        let page = || {
            let request = Request::get("/v1/client/index.js");
            request.header("Origin", "https://any.example")
        };
        let file = fixture.send(page(), "").await;
        assert!(file.status == 200 && file.body.contains("export function connect"));
        for (name, value) in [
            ("content-type", "text/javascript; charset=utf-8"),
            ("access-control-allow-origin", "*"),
            ("cache-control", "no-cache"),
            // A policy would apply to a worker that is loaded from this file.
            ("content-security-policy", ""),
            ("vary", ""),
        ] {
            assert_eq!(file.header(name), value, "{name}");
        }
        let same = page().header("If-None-Match", file.header("etag"));
        let same = fixture.send(same, "").await;
        assert_eq!((same.status, &*same.body), (304, ""));
        let older = page().header("If-None-Match", "\"0123456789abcdef\"");
        assert_eq!(fixture.send(older, "").await.status, 200);
        for none in ["", "nothing.js", "../src/index.js", "index.js/"] {
            let none = Request::get(format!("/v1/client/{none}"));
            assert!(fixture.send(none, "").await.problem().starts_with("404 "));
        }
    }

    #[test]
    fn every_file_that_another_one_imports_is_served() {
        assert!(named("index.js").is_some());
        for script in SCRIPTS {
            let folder = script
                .name
                .rsplit_once('/')
                .map_or("", |(folder, _)| folder);
            let quoted = script.text.split('"').skip(1).step_by(2);
            for import in quoted.filter_map(|text| text.strip_prefix("./")) {
                if import.ends_with(".js") {
                    let name = format!("{folder}/{import}");
                    let name = name.trim_start_matches('/');
                    assert!(named(name).is_some(), "{}: {import}", script.name);
                }
            }
        }
    }
}
