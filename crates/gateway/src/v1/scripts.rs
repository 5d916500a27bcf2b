//! The JavaScript client as its sources are, for pages without npm and without a build.

use std::future::ready;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use fanfare_protocol::poll::etag_matches;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, StatusCode};

use crate::Gateway;
use crate::call::Call;
use crate::middleware::mount;
use crate::middleware::origin::Public;
use crate::route::Route;

/// All of them, as the build script found them.
static SCRIPTS: &[Script] = include!(concat!(env!("OUT_DIR"), "/scripts.rs"));

/// A source file.
#[derive(Debug, PartialEq, Eq)]
struct Script {
    /// Its path below the sources: files import each other by it.
    name: &'static str,
    /// Changes with the text.
    tag: &'static str,
    text: &'static str,
}

pub(super) fn router(gateway: &Gateway) -> Router {
    let routers = SCRIPTS.iter().map(|script| {
        let route = Route {
            public: true,
            // A page cannot retry anything before it has loaded the client.
            while_starting: Some(Box::new(|_, _, request| script.respond(request.headers()))),
            ..Route::get()
        };
        let handler = |call: Call| ready(script.respond(&call.headers));
        mount(
            gateway,
            &format!("/v1/client/{}", script.name),
            route,
            handler,
        )
    });
    routers.fold(Router::new(), Router::merge)
}

impl Script {
    /// The file, or 304 if the browser has it: `seen` is `If-None-Match`. It asks each time, since the files
    /// of two releases do not fit together.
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
    use crate::testing::edge;
    use fanfare_edge::config::EdgeConfig;

    fn named(name: &str) -> Option<&'static Script> {
        SCRIPTS.iter().find(|script| script.name == name)
    }

    #[tokio::test(start_paused = true)]
    async fn a_page_of_any_origin_imports_the_client_and_asks_for_a_newer_one() {
        let edge = edge(EdgeConfig::default()).await;
        let page = || {
            let request = Request::get("/v1/client/index.js");
            request.header("Origin", "https://any.example")
        };
        let file = edge.send(page(), "").await;
        assert!(file.status == 200 && file.body.contains("export function connect"));
        for (name, value) in [
            ("content-type", "text/javascript; charset=utf-8"),
            ("access-control-allow-origin", "*"),
            ("cache-control", "no-cache"),
            // It would hold for a worker that is such a file.
            ("content-security-policy", ""),
            ("vary", ""),
        ] {
            assert_eq!(file.header(name), value, "{name}");
        }
        let same = page().header("If-None-Match", file.header("etag"));
        let same = edge.send(same, "").await;
        assert_eq!((same.status, &*same.body), (304, ""));
        let older = page().header("If-None-Match", "\"0123456789abcdef\"");
        assert_eq!(edge.send(older, "").await.status, 200);
        for none in ["", "nothing.js", "../src/index.js", "index.js/"] {
            let none = Request::get(format!("/v1/client/{none}"));
            assert_eq!(edge.send(none, "").await.problem().0, 404);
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
