//! The listeners of a transcript's mock server. Each request becomes a `MockRequest`, to which the
//! player responds.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use fanfare_core::code::WireCode;
use fanfare_tests::port::free_port;
use futures_util::StreamExt as _;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty, Full, StreamBody, combinators::BoxBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_util::task::AbortOnDropHandle;

use super::socket::{CloseHandle, Socket, Splitter};

pub(super) type Body = BoxBody<Bytes, Infallible>;

/// The next part of a streaming body.
pub(super) enum BodyPart {
    Data(Bytes),
    /// Closes the connection after the preceding data.
    Cut {
        resets: bool,
    },
}

/// What a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Ws,
    Sse,
    Poll,
    Publish,
    Other,
}

impl Kind {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Ws => "ws",
            Self::Sse => "sse",
            Self::Poll => "poll",
            Self::Publish => "publish",
            Self::Other => "other",
        }
    }

    fn of(uri: &Uri) -> Self {
        match uri.path() {
            "/v1/ws" => Self::Ws,
            "/v1/sse" => Self::Sse,
            "/v1/poll" => Self::Poll,
            "/v1/publish" | "/v1/publish/batch" => Self::Publish,
            _ => Self::Other,
        }
    }
}

/// A request that is waiting for its response.
pub(super) struct MockRequest {
    /// The index of the address that received it.
    pub(super) at: usize,
    pub(super) kind: Kind,
    pub(super) uri: Uri,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// Present for a WebSocket request.
    pub(super) upgrade: Option<OnUpgrade>,
    pub(super) close_handle: Arc<CloseHandle>,
    reply: oneshot::Sender<Response<Body>>,
}

impl MockRequest {
    /// The values of a parameter, in their order.
    pub(super) fn query(&self, name: &str) -> Vec<String> {
        let pairs = self.uri.query().unwrap_or_default().split('&');
        let pairs = pairs.filter_map(|pair| pair.split_once('='));
        pairs
            .filter(|(key, _)| *key == name)
            .map(|(_, value)| decode(value))
            .collect()
    }

    /// A header's text, empty if absent.
    pub(super) fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.and_then(|value| value.to_str().ok()).unwrap_or("")
    }

    /// Sends the response.
    pub(super) fn respond(self, response: Response<Body>) {
        // The client may have disconnected.
        drop(self.reply.send(response));
    }

    /// Responds with a complete body.
    pub(super) fn respond_with(self, status: u16, content_type: &str, body: impl Into<Bytes>) {
        let response = Response::builder()
            .status(status)
            .header("content-type", content_type)
            .body(Full::new(body.into()).boxed());
        self.respond(response.expect("a plain answer"));
    }

    /// Responds with a streaming body, which ends when the sender is dropped.
    pub(super) fn stream(self, content_type: &str) -> mpsc::UnboundedSender<BodyPart> {
        let (parts, body) = mpsc::unbounded_channel();
        let close_handle = Arc::clone(&self.close_handle);
        let body = UnboundedReceiverStream::new(body).filter_map(move |bit| {
            ready(match bit {
                BodyPart::Data(bytes) => Some(Ok(Frame::data(bytes))),
                BodyPart::Cut { resets } => {
                    close_handle.close_after_flush(resets);
                    None
                }
            })
        });
        let response = Response::builder()
            .header("content-type", content_type)
            .header("cache-control", "no-store, no-transform")
            .body(http_body_util::BodyExt::boxed(StreamBody::new(body)));
        self.respond(response.expect("a plain answer"));
        parts
    }

    /// Responds with a problem document and the HTTP status of its code.
    pub(super) fn refuse(self, problem: &Value) {
        let code = WireCode::by_name(problem["code"].as_str().unwrap_or_default());
        let status = code.and_then(WireCode::http).unwrap_or(503);
        let mut body = problem.clone();
        body["status"] = json!(status);
        body["type"] = json!(format!(
            "/v1/errors/{}",
            problem["code"].as_str().unwrap_or("")
        ));
        self.respond_with(status, "application/problem+json", body.to_string());
    }

    /// Accepts the WebSocket upgrade.
    pub(super) fn accept_upgrade(self) {
        let key = self.header("sec-websocket-key").to_owned();
        let mut response = Response::builder()
            .status(101)
            .header("upgrade", "websocket")
            .header("connection", "upgrade")
            .header("sec-websocket-accept", derive_accept_key(key.as_bytes()));
        if self.header("sec-websocket-protocol").contains("fanfare.v1") {
            response = response.header("sec-websocket-protocol", "fanfare.v1");
        }
        self.respond(response.body(Empty::new().boxed()).expect("a plain answer"));
    }
}

/// Decodes percent escapes and `+` in a query.
fn decode(text: &str) -> String {
    let mut out = Vec::new();
    let mut rest = text.as_bytes();
    while let Some((first, tail)) = rest.split_first() {
        let code = tail.get(..2).and_then(|hex| str::from_utf8(hex).ok());
        let code = code.and_then(|hex| u8::from_str_radix(hex, 16).ok());
        rest = tail;
        out.push(match (first, code) {
            (b'%', Some(byte)) => {
                rest = &tail[2..];
                byte
            }
            (b'+', _) => b' ',
            (byte, _) => *byte,
        });
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// The listener at one address, which transcripts call a `door`. While it is closed, connections to
/// it are refused.
pub(super) struct MockListener {
    at: usize,
    port: u16,
    splitter: Arc<Splitter>,
    visits: mpsc::UnboundedSender<MockRequest>,
    listening: Option<AbortOnDropHandle<()>>,
}

impl MockListener {
    pub(super) async fn open_new(
        at: usize,
        splitter: &Arc<Splitter>,
        visits: &mpsc::UnboundedSender<MockRequest>,
    ) -> Result<Self> {
        let mut door = Self {
            at,
            port: free_port()?,
            splitter: Arc::clone(splitter),
            visits: visits.clone(),
            listening: None,
        };
        door.open().await?;
        Ok(door)
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub(super) async fn open(&mut self) -> Result<()> {
        if self.listening.is_some() {
            return Ok(());
        }
        let listener = TcpListener::bind(("127.0.0.1", self.port)).await;
        let listener = listener.with_context(|| format!("listening on port {}", self.port))?;
        let (at, splitter, visits) = (self.at, Arc::clone(&self.splitter), self.visits.clone());
        let listening = async move {
            while let Ok((stream, _)) = listener.accept().await {
                drop(stream.set_nodelay(true));
                let close_handle = Arc::new(CloseHandle::default());
                let socket = Socket::new(stream, Arc::clone(&splitter), Arc::clone(&close_handle));
                tokio::spawn(serve(socket, at, close_handle, visits.clone()));
            }
        };
        self.listening = Some(AbortOnDropHandle::new(tokio::spawn(listening)));
        Ok(())
    }

    pub(super) fn is_open(&self) -> bool {
        self.listening.is_some()
    }

    pub(super) async fn close(&mut self) {
        if let Some(listening) = self.listening.take() {
            listening.abort();
            // The port is closed once the task has finished.
            drop(listening.await);
        }
    }
}

/// Serves the requests of one connection until it closes.
async fn serve(
    socket: Socket,
    at: usize,
    close_handle: Arc<CloseHandle>,
    visits: mpsc::UnboundedSender<MockRequest>,
) {
    let service = service_fn(|request: Request<Incoming>| {
        let (close_handle, visits) = (Arc::clone(&close_handle), visits.clone());
        async move {
            if request.method() == Method::OPTIONS {
                return Ok(preflight_response());
            }
            let (reply, response_rx) = oneshot::channel();
            let visit = visit(request, at, close_handle, reply).await?;
            drop(visits.send(visit));
            // Without a response the connection closes, as if the server had exited.
            response_rx.await.map_err(anyhow::Error::from)
        }
    });
    // Keep-alive is off, so that a client cannot reuse a connection to an address that is closed.
    let connection = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(socket), service);
    // Connection errors are for the client to handle.
    drop(connection.with_upgrades().await);
}

async fn visit(
    mut request: Request<Incoming>,
    at: usize,
    close_handle: Arc<CloseHandle>,
    reply: oneshot::Sender<Response<Body>>,
) -> Result<MockRequest> {
    let kind = Kind::of(request.uri());
    let upgrade = (kind == Kind::Ws).then(|| hyper::upgrade::on(&mut request));
    let (head, body) = request.into_parts();
    Ok(MockRequest {
        at,
        kind,
        uri: head.uri,
        headers: head.headers,
        body: body.collect().await?.to_bytes(),
        upgrade,
        close_handle,
        reply,
    })
}

fn preflight_response() -> Response<Body> {
    let mut response = Response::new(Empty::new().boxed());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}
