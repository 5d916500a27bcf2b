//! WebSocket: handshake, frames in, and the task of a connection, which reads and is the session's
//! pump. What is sent goes through the delivery state, never beside it.

mod connection;
mod pace;
mod sieve;
mod wire;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_host::Stream;
use fanfare_http::{Handover, SocketTakeover};
use fanfare_protocol::header::{Offer, SUBPROTOCOL, subprotocol, wrong_subprotocol};
use fanfare_protocol::query::ReadQuery;
use http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use tokio::io::AsyncWriteExt as _;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use crate::auth::Bearer;
use crate::client::Client;
use crate::problem::{RequestId, problem};
use crate::sessions::{Admission, Sessions};
use connection::Connection;

/// Of the WebSocket protocol itself.
const VERSION: &str = "13";

/// Answers a handshake whose method and origin were checked. What the URL has wrong, credentials
/// too, is told after the upgrade, by `disconnect` and close code. `Err` is told over HTTP.
pub(crate) fn serve(
    sessions: &Sessions,
    mut request: Request<Body>,
    client: &Client,
    opening: Result<(ReadQuery, Bearer), Refusal>,
) -> Result<Response, Refusal> {
    let known = opening.as_ref().ok();
    let subject = known.and_then(|(_, bearer)| bearer.rights.subject.as_ref());
    let admission = sessions.admit_as(client, subject)?;
    let (accept, confirmed) = handshake(request.headers())?;
    if let Some(direct) = request.extensions_mut().remove::<SocketTakeover>() {
        let (sessions, stream) = (sessions.clone(), direct.stream().clone());
        direct.take_over(Box::new(move |begun| {
            Box::pin(run(begin_at_once(
                sessions, admission, stream, begun, opening,
            )))
        }));
    } else {
        let Some(upgrade) = request.extensions_mut().remove::<OnUpgrade>() else {
            return Err(Refusal::new(
                Code::ProtocolError,
                "a WebSocket needs HTTP/1.1",
            ));
        };
        let tracker = sessions.state.deps.tracker.apart();
        tracker.spawn(run(begin(sessions.clone(), admission, upgrade, opening)));
    }
    let mut response = StatusCode::SWITCHING_PROTOCOLS.into_response();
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

/// Serves a connection from its beginning, which needs far more than what comes then: that is given back.
fn run(
    begins: impl Future<Output = Option<Box<Connection>>> + Send,
) -> impl Future<Output = ()> + Send {
    let begins = Box::pin(begins);
    async move {
        if let Some(connection) = begins.await {
            connection.serve().await;
        }
    }
}

/// Writes the answer to the handshake and opens the session.
async fn begin_at_once(
    sessions: Sessions,
    admission: Admission,
    mut stream: Stream,
    Handover { head, early }: Handover,
    opening: Result<(ReadQuery, Bearer), Refusal>,
) -> Option<Box<Connection>> {
    stream.write_all(&head).await.ok()?;
    Connection::open(sessions, admission, stream, early, opening).await
}

/// Waits for the upgrade and opens the session; `None`: there is none, and the client was told why.
async fn begin(
    sessions: Sessions,
    admission: Admission,
    upgrade: OnUpgrade,
    opening: Result<(ReadQuery, Bearer), Refusal>,
) -> Option<Box<Connection>> {
    let upgraded = upgrade.await.ok()?;
    let Ok(auto::upgrade::Parts { io, read_buf, .. }) =
        auto::upgrade::downcast::<TokioIo<Stream>>(upgraded)
    else {
        tracing::error!("a WebSocket came over a stream that is not the accept loop's");
        return None;
    };
    // Copied and dropped: else hyper's buffer lives as long as the session.
    let early = read_buf.to_vec();
    drop(read_buf);
    Connection::open(sessions, admission, io.into_inner(), early, opening).await
}

/// The answer to a handshake that is refused. It says the version that is spoken (RFC 6455, 4.2.2).
pub(crate) fn refused(refusal: &Refusal, id: &RequestId) -> Response {
    let mut response = problem(refusal, id);
    let version = HeaderValue::from_static(VERSION);
    response
        .headers_mut()
        .insert(SEC_WEBSOCKET_VERSION, version);
    response
}

/// The answer to the client's key, and whether our subprotocol was offered (RFC 6455, 4.2).
fn handshake(headers: &HeaderMap) -> Result<(HeaderValue, bool), Refusal> {
    let has = |name: HeaderName, token: &str| {
        let values = headers
            .get_all(name)
            .iter()
            .filter_map(|value| value.to_str().ok());
        values
            .flat_map(|value| value.split(','))
            .any(|part| part.trim().eq_ignore_ascii_case(token))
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
