//! Pages for people: the home page, and an explanation of each error code at `/v1/errors/CODE`.

use std::net::SocketAddr;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::{IntoResponse as _, Response};
use fanfare_core::code::WireCode;
use http::header::{self, HeaderName, HeaderValue};

use crate::call::Call;
use crate::problem::problem;
use crate::route::{Rejection, Route};
use crate::router::Routes;

/// The client's address as this node sees it, which shows the client whether a proxy is in between.
const SEEN_FROM: HeaderName = HeaderName::from_static("fanfare-seen-from");
pub(super) const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route {
        public: true,
        // Load balancers probe this path, so it must fail while the node cannot serve clients.
        while_starting: Some(Box::new(|gateway, id, _| {
            problem(&(gateway.deps().starting)(), id)
        })),
        ..Route::get()
    };
    routes.add("/", route, |call, _| home(call));
    for code in WireCode::all() {
        let route = Route {
            public: true,
            while_starting: Some(Box::new(move |_, _, _| text(PLAIN_TEXT, explain(code)))),
            ..Route::get()
        };
        let path = format!("/v1/errors/{code}");
        routes.add(&path, route, move |call, _| error_page(call, code));
    }
}

async fn home(call: Call) -> Result<Response, Rejection> {
    call.authenticate(None).await?;
    Ok(text("text/html; charset=utf-8", HOME))
}

async fn error_page(call: Call, code: WireCode) -> Result<Response, Rejection> {
    call.authenticate(None).await?;
    let mut page = text(PLAIN_TEXT, explain(code));
    if let Some(ConnectInfo::<SocketAddr>(peer)) = call.extensions.get()
        && let Ok(peer) = HeaderValue::from_str(&peer.to_string())
    {
        page.headers_mut().insert(SEEN_FROM, peer);
    }
    Ok(page)
}

/// Returns a page that may load nothing else.
pub(super) fn text(content_type: &'static str, body: impl Into<Body>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'"),
    ];
    (headers, body.into()).into_response()
}

/// Explains an error code.
fn explain(code: WireCode) -> String {
    let number = |n: Option<u16>| n.map_or_else(|| "-".to_owned(), |n| n.to_string());
    let base = code.base();
    let outcome = base.publish_outcome();
    format!(
        "{code}: {title}.\n\n{when}\nWhat to do: {remedy}\nWho can try again: {retry}\n\nHTTP {http}, gRPC \
         {grpc:?}, WebSocket {ws}\nwhen publishing: {outcome}\nadvice: {advice}\n",
        title = code.title(),
        when = code.meaning().when,
        remedy = code.meaning().remedy,
        retry = base.retry(),
        http = number(code.http()),
        grpc = base.grpc(),
        ws = number(base.ws()),
        outcome = outcome.as_str(),
        advice = base.advice(outcome).as_str(),
    )
}

const HOME: &str = "<!doctype html><html lang=\"en\"><meta \
                               charset=\"utf-8\"><title>fanfare</title><h1>fanfare</h1><p>This is a node of a \
                               fanfare cluster. Publish with <code>POST /v1/publish?topic=T</code>; subscribe \
                               at <code>/v1/ws</code>, <code>/v1/sse</code>, <code>/v1/poll</code> or \
                               <code>/v1/tail</code>.</p></html>\n";

#[cfg(test)]
mod tests;
