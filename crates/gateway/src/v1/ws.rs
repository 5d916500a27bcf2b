//! `GET /v1/ws`: the WebSocket handshake.

mod connection;
mod decode;
mod filter;
mod opening;
mod pace;
mod reader;
mod wire;

use axum::body::Body;
use axum::response::Response;
use base64::Engine as _;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_host::Stream;
use fanfare_http::{Handover, SocketTakeover};
use fanfare_protocol::header::{Offer, SUBPROTOCOL, subprotocol, wrong_subprotocol};
use fanfare_protocol::query::ReadRoute;
use http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::read;
use crate::call::Call;
use crate::problem::{problem, response};
use crate::route::{FailedRequest, Rejection, Route};
use crate::router::Routes;
use connection::{Accepted, Connection};

/// The version of the WebSocket protocol.
const VERSION: &str = "13";

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route {
        render_error,
        ..Route::stream()
    };
    routes.add("/v1/ws", route, |call, _| upgrade(call));
}

async fn upgrade(mut call: Call) -> Result<Response, Rejection> {
    // Browsers hide the response to a failed handshake. An invalid query or credential is therefore
    // reported after the upgrade, with `disconnect` and a close code.
    let request = read::parse(&call, ReadRoute::Ws).await;
    let principal = request.as_ref().ok().map(|(_, principal)| principal);
    let subject = principal.and_then(|principal| principal.rights.subject.as_ref());
    let accepted = Box::new(Accepted {
        gateway: call.gateway().clone(),
        admission: call
            .edge()
            .admit(&call.client, subject)
            .inspect_err(|why| read::trace_refusal(&call, ReadRoute::Ws, why))?,
        request,
    });
    let (accept, confirmed) = handshake(&call.headers)?;
    if let Some(takeover) = call.extensions.remove::<SocketTakeover>() {
        let stream = takeover.stream().clone();
        takeover.take_over(Box::new(move |handover| {
            Box::pin(run(Connection::open(accepted, stream, handover)))
        }));
    } else {
        let upgrade = call.extensions.remove::<OnUpgrade>();
        let why = "a WebSocket needs HTTP/1.1";
        let upgrade = upgrade.ok_or_else(|| Refusal::new(Code::ProtocolError, why))?;
        let tracker = call.edge().deps().tracker.without_panic_handler();
        tracker.spawn(run(open_upgraded(accepted, upgrade)));
    }
    let mut response = response(StatusCode::SWITCHING_PROTOCOLS, Body::empty());
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
    if confirmed {
        headers.insert(
            SEC_WEBSOCKET_PROTOCOL,
            HeaderValue::from_static(SUBPROTOCOL),
        );
    }
    Ok(response)
}

/// Opens and serves a connection. Opening needs a much larger future than serving, so that future is
/// boxed and freed early.
fn run(
    open: impl Future<Output = Option<Box<Connection>>> + Send,
) -> impl Future<Output = ()> + Send {
    let open = Box::pin(open);
    async move {
        if let Some(connection) = open.await {
            connection.serve().await;
        }
    }
}

/// Waits for hyper to complete the upgrade, and opens the connection.
async fn open_upgraded(accepted: Box<Accepted>, upgrade: OnUpgrade) -> Option<Box<Connection>> {
    let upgraded = upgrade.await.ok()?;
    let Ok(auto::upgrade::Parts { io, read_buf, .. }) =
        auto::upgrade::downcast::<TokioIo<Stream>>(upgraded)
    else {
        tracing::error!("a WebSocket arrived on a stream that the accept loop did not create");
        return None;
    };
    // The bytes are copied, or else hyper's whole buffer would live as long as the session.
    let early = read_buf.to_vec();
    drop(read_buf);
    // hyper has already written the head.
    let head = Vec::new();
    Connection::open(accepted, io.into_inner(), Handover { head, early }).await
}

/// Returns the response to a refused handshake, which states the supported version (RFC 6455,
/// 4.2.2).
fn render_error(request: &FailedRequest<'_>, refusal: &Refusal) -> Response {
    let mut response = problem(refusal, request.id);
    let version = HeaderValue::from_static(VERSION);
    response
        .headers_mut()
        .insert(SEC_WEBSOCKET_VERSION, version);
    response
}

/// Validates a handshake (RFC 6455, 4.2). Returns `Sec-WebSocket-Accept`, and whether the client
/// has offered our subprotocol.
fn handshake(headers: &HeaderMap) -> Result<(HeaderValue, bool), Refusal> {
    let has = |name: HeaderName, token: &str| {
        let values = headers
            .get_all(name)
            .iter()
            .filter_map(|value| value.to_str().ok());
        values
            .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
            .any(|part| part.trim_ascii().eq_ignore_ascii_case(token.as_bytes()))
    };
    let wrong = |detail: &str| Refusal::new(Code::ProtocolError, detail);
    if !has(CONNECTION, "upgrade") || !has(UPGRADE, "websocket") {
        return Err(wrong(
            "this route needs a WebSocket: `Connection: Upgrade`, `Upgrade: websocket`",
        ));
    }
    if headers
        .get(SEC_WEBSOCKET_VERSION)
        .is_none_or(|version| version.as_bytes() != VERSION.as_bytes())
    {
        return Err(wrong("`Sec-WebSocket-Version` must be 13").field("Sec-WebSocket-Version"));
    }
    let key = headers
        .get(SEC_WEBSOCKET_KEY)
        .map_or(&[][..], HeaderValue::as_bytes);
    let decoded = base64::engine::general_purpose::STANDARD.decode(key);
    if decoded.map_or(0, |bytes| bytes.len()) != 16 {
        return Err(
            wrong("`Sec-WebSocket-Key` must be 16 bytes in base64").field("Sec-WebSocket-Key")
        );
    }
    let values = headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter();
    let confirmed = match subprotocol(values.filter_map(|value| value.to_str().ok())) {
        Offer::None => false,
        Offer::Ours => true,
        Offer::Others => return Err(wrong_subprotocol()),
    };
    let accept = HeaderValue::try_from(derive_accept_key(key));
    let accept = accept.map_err(|_| wrong("`Sec-WebSocket-Key` is malformed"))?;
    Ok((accept, confirmed))
}
