//! Serves the demo page at `/` on each edge of a dev cluster. Its files, in `page/`, are embedded
//! in the binary and load nothing from elsewhere.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};

use super::Callers;

struct File {
    name: &'static str,
    kind: &'static str,
    text: &'static str,
}

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SVG: &str = "image/svg+xml";

macro_rules! files {
    ($($name:literal: $kind:ident),+ $(,)?) => {
        &[$(File { name: $name, kind: $kind, text: include_str!(concat!("page/", $name)) }),+]
    };
}

const INDEX: File = File {
    name: "index.html",
    kind: HTML,
    text: include_str!("page/index.html"),
};

/// The service worker for push notifications, at the path where the client expects it.
const WORKER: File = File {
    name: "fanfare-sw.js",
    kind: SCRIPT,
    text: "importScripts(\"/v1/client/push-worker.js\");\n",
};

const FILES: &[File] = files! {
    "page.css": STYLE,
    "stories.css": STYLE,
    "icon.svg": SVG,
    "htmx.js": SCRIPT,
    "main.js": SCRIPT,
    "nodes.js": SCRIPT,
    "picture.js": SCRIPT,
    "story.js": SCRIPT,
    "meter.js": SCRIPT,
    "bell.js": SCRIPT,
    "score.js": SCRIPT,
    "chat.js": SCRIPT,
    "here.js": SCRIPT,
    "track.js": SCRIPT,
    "publish.js": SCRIPT,
    "push.js": SCRIPT,
    "reply.js": SCRIPT,
    "figures.js": SCRIPT,
    "say.js": SCRIPT,
};

/// Returns the routes of the page and its files. The page may connect only to `edges`.
pub(super) fn router(edges: &[SocketAddr], callers: Callers) -> Router {
    let edges = edges.into();
    Router::new()
        .route("/", get(index))
        .route("/dev/page/{name}", get(file))
        .route("/fanfare-sw.js", get(async || serve(&WORKER, None)))
        .with_state(Site { edges, callers })
}

/// Returns an edge's address for the page, which reads 127.0.0.1 as the host that it was loaded
/// from.
pub(super) fn address(edge: SocketAddr) -> SocketAddr {
    match edge.ip().is_unspecified() {
        true => SocketAddr::from(([127, 0, 0, 1], edge.port())),
        false => edge,
    }
}

#[derive(Clone)]
struct Site {
    edges: Arc<[SocketAddr]>,
    callers: Callers,
}

impl Site {
    fn policy(&self, uri: &Uri, headers: &HeaderMap) -> Option<HeaderValue> {
        let host = self.callers.host(uri, headers);
        policy(&self.edges, host.as_deref()).try_into().ok()
    }
}

async fn index(State(site): State<Site>, uri: Uri, headers: HeaderMap) -> Response {
    serve(&INDEX, site.policy(&uri, &headers))
}

async fn file(
    State(site): State<Site>,
    Path(name): Path<String>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    match FILES.iter().find(|file| file.name == name) {
        Some(file) => serve(file, site.policy(&uri, &headers)),
        None => (StatusCode::NOT_FOUND, "there is no such file\n").into_response(),
    }
}

fn serve(file: &File, policy: Option<HeaderValue>) -> Response {
    let mut response = file.text.into_response();
    let headers = response.headers_mut();
    let rows = [
        (header::CONTENT_TYPE, file.kind),
        (header::CACHE_CONTROL, "no-cache"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    for (name, value) in rows {
        headers.insert(name, HeaderValue::from_static(value));
    }
    if let Some(policy) = policy {
        headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    }
    response
}

/// Returns the Content Security Policy. It forbids inline scripts and styles, other hosts, and
/// framing, which would allow clickjacking. `own` is the host under which the page was requested.
fn policy(edges: &[SocketAddr], own: Option<&str>) -> String {
    let mut policy = String::from(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; connect-src 'self'",
    );
    for edge in edges {
        let port = edge.port();
        let mut hosts = match edge.ip() {
            ip if ip.is_unspecified() => Vec::new(),
            ip if ip.is_loopback() => vec![ip.to_string(), "localhost".to_owned()],
            ip => vec![ip.to_string()],
        };
        hosts.extend(own.map(str::to_owned).filter(|own| !hosts.contains(own)));
        for host in hosts {
            // A policy has no syntax for an IPv6 address.
            let host = if host.contains(':') { "*" } else { &host };
            policy += &format!(" http://{host}:{port} ws://{host}:{port}");
        }
    }
    policy
}

#[cfg(test)]
mod tests;
