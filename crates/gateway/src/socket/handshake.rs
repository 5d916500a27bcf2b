//! The opening and closing handshakes of a WebSocket.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use base64::Engine as _;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_host::{Clock, Stream, within};
use fanfare_http::{Handover, SocketTakeover};
use http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, StatusCode};
use hyper::upgrade::{OnUpgrade, Parts};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use crate::Gateway;
use crate::problem::{problem, response};
use crate::route::FailedRequest;

/// The version of the WebSocket protocol.
const VERSION: &str = "13";
/// How long the client has to receive the last frames and to close its side.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Validates a handshake (RFC 6455, 4.2), and returns `Sec-WebSocket-Accept`.
pub(crate) fn accept_key(headers: &HeaderMap) -> Result<HeaderValue, Refusal> {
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
    let accept = HeaderValue::try_from(derive_accept_key(key));
    accept.map_err(|_| wrong("`Sec-WebSocket-Key` is malformed"))
}

/// Returns the values of `Sec-WebSocket-Protocol`, each of which is a list.
pub(crate) fn offers(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter();
    values.filter_map(|value| value.to_str().ok())
}

/// Returns the response that completes a handshake, and arranges for `serve` to run the connection.
pub(crate) fn upgrade<F: Future<Output = ()> + Send + 'static>(
    gateway: &Gateway,
    extensions: &Extensions,
    accept: HeaderValue,
    subprotocol: Option<&'static str>,
    serve: impl FnOnce(Stream, Handover) -> F + Send + 'static,
) -> Result<Response, Refusal> {
    if let Some(takeover) = extensions.get::<SocketTakeover>() {
        let stream = takeover.stream().clone();
        takeover.take_over(Box::new(move |handover| Box::pin(serve(stream, handover))));
    } else {
        let upgrade = extensions.get::<OnUpgrade>().cloned();
        let why = "a WebSocket needs HTTP/1.1";
        let upgrade = upgrade.ok_or_else(|| Refusal::new(Code::ProtocolError, why))?;
        let serving = async move {
            if let Some((stream, handover)) = upgraded(upgrade).await {
                serve(stream, handover).await;
            }
        };
        let tasks = gateway.deps().tasks.without_panic_handler();
        // A node that is starting upgrades a connection only to refuse it.
        match gateway.0.edge.get() {
            Some(edge) => tasks.spawn(edge.deps().admission.task(serving)),
            None => tasks.spawn(serving),
        };
    }
    let mut response = response(StatusCode::SWITCHING_PROTOCOLS, Body::empty());
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
    if let Some(name) = subprotocol {
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(name));
    }
    Ok(response)
}

/// Waits for hyper to complete the upgrade.
async fn upgraded(upgrade: OnUpgrade) -> Option<(Stream, Handover)> {
    let upgraded = upgrade.await.ok()?;
    let Ok(Parts { io, read_buf, .. }) = upgraded.downcast::<TokioIo<Stream>>() else {
        tracing::error!("a WebSocket arrived on a stream that the accept loop did not create");
        return None;
    };
    // The bytes are copied, or else hyper's whole buffer would live as long as the session.
    let early = read_buf.to_vec();
    // hyper has already written the head.
    let head = Vec::new();
    Some((io.into_inner(), Handover { head, early }))
}

/// Returns the response to a refused handshake, which states the supported version (RFC 6455,
/// 4.2.2).
pub(crate) fn render_error(request: &FailedRequest<'_>, refusal: &Refusal) -> Response {
    let mut response = problem(refusal, request.id);
    let version = HeaderValue::from_static(VERSION);
    response
        .headers_mut()
        .insert(SEC_WEBSOCKET_VERSION, version);
    response
}

/// Sends the only output of a connection that gets no session, and closes it.
pub(crate) async fn send_and_close(clock: &dyn Clock, mut stream: Stream, output: Vec<u8>) {
    let closed = async {
        stream.write_all(&output).await?;
        shut_down(&mut stream).await
    };
    // An error only means that the client is gone.
    within(clock, CLOSE_TIMEOUT, closed).await;
}

/// Shuts down the write side and reads until the client does the same. Closing with unread data
/// would reset the connection, and could discard what was sent.
pub(super) async fn shut_down(stream: &mut Stream) -> io::Result<()> {
    stream.shutdown().await?;
    let mut rest = [0; 256];
    while stream.read(&mut rest).await? > 0 {}
    Ok(())
}
