//! Test clients for SSE, WebSocket and plain requests. Unexpected input fails the test.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use fanfare_core::cursor::Cursor;
use fanfare_core::position::Position;
use fanfare_core::testing::topic;
use fanfare_protocol::json::Received;
use fanfare_protocol::json::problem::Problem;
use fanfare_protocol::json::server_frame::{Disconnect, ServerFrame, Subscribed, Welcome};
use fanfare_protocol::spelling::Spelled as _;
use fanfare_protocol::sse::{Event, Parser, SseItem};
use futures_util::{SinkExt as _, StreamExt as _};
use http::request::Builder;
use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt as _;
use tokio::io::AsyncWriteExt as _;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::testing::{Fixture, HttpResponse, WaitBudget, call};

/// The number of consecutive heartbeats after which a wait fails. Heartbeats never stop by
/// themselves.
const QUIET: usize = 10;

pub(super) const HELLO: &str = r#"{"type":"hello"}"#;

/// Sends a request without a body and reads the whole response.
pub(super) async fn get(fixture: &Fixture, uri: &str) -> HttpResponse {
    get_with(fixture, uri, &[]).await
}

pub(super) async fn get_with(
    fixture: &Fixture,
    uri: &str,
    headers: &[(&str, &str)],
) -> HttpResponse {
    let response = HttpResponse::read(respond(fixture, request(uri, headers)).await);
    fixture.wait_budget.soon("a whole body", response).await
}

pub(super) fn request(uri: &str, headers: &[(&str, &str)]) -> Builder {
    let mut request = Request::get(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request
}

pub(super) async fn respond(fixture: &Fixture, request: Builder) -> Response<Body> {
    let response = call(&fixture.router, request, Body::empty());
    fixture.wait_budget.soon("a response", response).await
}

/// An EventSource. It reads each line of an NDJSON stream as the data of an event.
pub(super) struct Events {
    pub(super) headers: HeaderMap,
    body: Body,
    parser: Parser,
    ready: VecDeque<SseItem>,
    wait_budget: Arc<WaitBudget>,
}

impl Events {
    pub(super) async fn open(fixture: &Fixture, uri: &str, headers: &[(&str, &str)]) -> Self {
        Self::of(fixture, request(uri, headers)).await
    }

    /// Opens an EventSource, and reads the `subscribed` frames of the topics in its URI.
    pub(super) async fn listen(fixture: &Fixture, uri: &str) -> Self {
        let mut events = Self::open(fixture, uri, &[]).await;
        for _ in uri.matches("topic=") {
            events.subscribed().await;
        }
        events
    }

    pub(super) async fn of(fixture: &Fixture, request: Builder) -> Self {
        let (parts, body) = respond(fixture, request).await.into_parts();
        assert_eq!(parts.status, 200);
        Self {
            headers: parts.headers,
            body,
            parser: Parser::new(1 << 20),
            ready: VecDeque::new(),
            wait_budget: fixture.wait_budget.clone(),
        }
    }

    /// The next item; `None` at the end of the stream.
    pub(super) async fn item(&mut self) -> Option<SseItem> {
        while self.ready.is_empty() {
            let frame = self.wait_budget.soon("an event", self.body.frame()).await?;
            let mut piece = frame.unwrap().into_data().unwrap();
            if self.headers["content-type"] == "application/x-ndjson" {
                let lines = str::from_utf8(&piece).unwrap().split_inclusive('\n');
                piece = String::from_iter(lines.map(|line| format!("data: {line}\n"))).into();
            }
            let mut items = Vec::new();
            self.parser.push(&piece, &mut items).unwrap();
            self.ready.extend(items);
        }
        self.ready.pop_front()
    }

    /// Returns the next event, skipping `retry:` and comments.
    pub(super) async fn event(&mut self) -> Event {
        for _ in 0..QUIET {
            match self.item().await.expect("the stream has not ended") {
                SseItem::Event(event) => return event,
                SseItem::Retry(_) | SseItem::Comment => {}
            }
        }
        panic!("the stream sends only heartbeats")
    }

    /// The next event, read as JSON.
    pub(super) async fn frame(&mut self) -> ServerFrame {
        self.event().await.into_frame().unwrap()
    }

    /// Returns a summary of the next event, which must be an item.
    pub(super) async fn one_item(&mut self) -> String {
        one(self.frame().await)
    }

    pub(super) async fn subscribed(&mut self) -> Start {
        subscribed(self.frame().await)
    }

    /// Publishes a message to `news`, and asserts that it is the next item.
    pub(super) async fn assert_delivers(&mut self, fixture: &Fixture, text: &str) {
        let at = fixture.cluster.publish("news", text);
        assert_eq!(self.one_item().await, format!("{at} {text}"));
    }

    pub(super) fn last_id(&self) -> &str {
        self.parser.last_id().unwrap()
    }
}

/// A WebSocket on a connection of its own.
pub(super) struct Socket {
    socket: WebSocketStream<fanfare_host::Stream>,
    /// Items of the last frame that have not been returned yet.
    ready: VecDeque<String>,
    wait_budget: Arc<WaitBudget>,
}

impl Socket {
    pub(super) async fn open(fixture: &Fixture, uri: &str) -> Self {
        Self::with_room(fixture, uri, 64 << 10).await
    }

    /// Opens a socket without topics, and completes `hello`.
    pub(super) async fn greeted(fixture: &Fixture, hello: &str) -> Self {
        let mut socket = Self::open(fixture, "/v1/ws").await;
        socket.send_json(hello).await;
        socket.welcome().await;
        socket
    }

    /// Opens a socket, and reads `welcome` and the `subscribed` frames of the topics in its URI.
    pub(super) async fn listen(fixture: &Fixture, uri: &str) -> Self {
        Self::listen_with_room(fixture, uri, 64 << 10).await
    }

    pub(super) async fn listen_with_room(fixture: &Fixture, uri: &str, room: usize) -> Self {
        let mut socket = Self::with_room(fixture, uri, room).await;
        socket.welcome().await;
        for _ in uri.matches("topic=") {
            subscribed(socket.frame().await);
        }
        socket
    }

    /// `room` is the size of the client's socket buffer.
    async fn with_room(fixture: &Fixture, uri: &str, room: usize) -> Self {
        let client = fixture.connect(room);
        let uri = format!("ws://edge.example{uri}");
        let handshake = tokio_tungstenite::client_async(uri, client);
        let wait_budget = fixture.wait_budget.clone();
        let (socket, response) = wait_budget.soon("a handshake", handshake).await.unwrap();
        assert_eq!(response.status(), 101);
        Self {
            socket,
            ready: VecDeque::new(),
            wait_budget,
        }
    }

    pub(super) async fn send_json(&mut self, json: &str) {
        self.message(Message::text(json)).await;
    }

    /// Sends a request that has only an ID and a topic, such as `subscribe`.
    pub(super) async fn request(&mut self, kind: &str, id: u64, topic: &str) {
        let frame = format!(r#"{{"type":"{kind}","id":{id},"topic":"{topic}"}}"#);
        self.send_json(&frame).await;
    }

    pub(super) async fn message(&mut self, message: Message) {
        let sent = self.socket.send(message);
        self.wait_budget
            .soon("room for a frame", sent)
            .await
            .unwrap();
    }

    /// Returns the next message, or `None` if the connection has closed.
    pub(super) async fn next(&mut self) -> Option<Message> {
        self.wait_budget
            .soon("a frame", self.socket.next())
            .await?
            .ok()
    }

    /// Returns the next message that is not a Ping or Pong.
    async fn next_data(&mut self) -> Message {
        loop {
            match self.next().await.expect("the connection is open") {
                Message::Ping(_) | Message::Pong(_) => {}
                message => return message,
            }
        }
    }

    pub(super) async fn frame(&mut self) -> ServerFrame {
        match self.next_data().await {
            Message::Text(text) => ServerFrame::read(text.as_bytes()).unwrap(),
            other => panic!("not a frame of the protocol: {other:?}"),
        }
    }

    pub(super) async fn welcome(&mut self) -> Welcome {
        match self.frame().await {
            ServerFrame::Welcome(welcome) => welcome,
            other => panic!("not a welcome: {other:?}"),
        }
    }

    pub(super) async fn subscribed(&mut self) -> Subscribed {
        match self.frame().await {
            ServerFrame::Subscribed(subscribed) => subscribed,
            other => panic!("not subscribed: {other:?}"),
        }
    }

    /// Returns the request ID and the problem of the next frame, which must be an error.
    pub(super) async fn error(&mut self) -> (Option<u64>, Problem) {
        match self.frame().await {
            ServerFrame::Error { id, problem } => (id, problem),
            other => panic!("not an error: {other:?}"),
        }
    }

    /// The code of `disconnect` and of the Close that follows.
    pub(super) async fn ending(&mut self) -> (&'static str, u16) {
        let code = disconnect(self.frame().await)
            .code
            .known()
            .unwrap()
            .as_str();
        let Message::Close(Some(close)) = self.next_data().await else {
            panic!("no Close after {code}")
        };
        assert_eq!(close.reason.as_str(), code);
        (code, close.code.into())
    }

    /// Returns a summary of each item of the next frame, and its cursor.
    pub(super) async fn items(&mut self) -> (Vec<String>, Option<String>) {
        match self.next_response().await {
            ServerFrame::Items { items, cursor } => (briefs(&items), cursor),
            other => panic!("not items: {other:?}"),
        }
    }

    /// Returns a summary of the next item.
    pub(super) async fn one_item(&mut self) -> String {
        while self.ready.is_empty() {
            self.ready = self.items().await.0.into();
        }
        self.ready.pop_front().unwrap()
    }

    /// Returns a summary of the next `count` items.
    pub(super) async fn take(&mut self, count: usize) -> Vec<String> {
        let mut items = Vec::new();
        while items.len() < count {
            items.push(self.one_item().await);
        }
        items
    }

    /// Returns the next frame that is not a heartbeat.
    pub(super) async fn next_response(&mut self) -> ServerFrame {
        for _ in 0..QUIET {
            match self.frame().await {
                ServerFrame::Heartbeat => {}
                frame => return frame,
            }
        }
        panic!("the session sends only heartbeats")
    }

    /// Sends a message. Returns false if the socket buffer is full.
    pub(super) async fn try_send(&mut self, message: Message) -> bool {
        let sent = self.socket.send(message);
        tokio::time::timeout(Duration::from_millis(500), sent)
            .await
            .is_ok()
    }

    /// Sends raw bytes in one write.
    pub(super) async fn raw(&mut self, bytes: &[u8]) {
        self.socket.get_mut().write_all(bytes).await.unwrap();
    }

    /// Ends the sending side of the connection without a Close.
    pub(super) async fn half_close(&mut self) {
        self.socket.get_mut().shutdown().await.unwrap();
    }

    pub(super) async fn close(mut self) {
        self.socket.close(None).await.ok();
        while self.next().await.is_some() {}
    }
}

/// Summarizes an item as `7-42 text` or `reason 7-42..7-50`.
pub(super) fn brief(item: &Received) -> String {
    match item {
        Received::Message(message) => {
            let message = &message.message;
            let text = String::from_utf8_lossy(&message.content.payload).into_owned();
            format!("{} {text}", message.position)
        }
        Received::Gap(gap) => format!("{} {}..{}", gap.reason, gap.from, gap.to),
        Received::Other(kind) => panic!("an item of unknown type {kind}"),
    }
}

pub(super) fn briefs(items: &[Received]) -> Vec<String> {
    items.iter().map(brief).collect()
}

impl HttpResponse {
    /// Returns a summary of each item of a successful poll.
    pub(super) fn items(&self) -> Vec<String> {
        briefs(&self.poll().items)
    }
}

/// Returns the only item of a frame.
pub(super) fn one(frame: ServerFrame) -> String {
    match frame {
        ServerFrame::Items { items, .. } if items.len() == 1 => brief(&items[0]),
        other => panic!("not one item: {other:?}"),
    }
}

/// The `answer`, `from` and `head` of a `subscribed` frame.
pub(super) type Start = (&'static str, Option<Position>, Position);

pub(super) fn subscribed(frame: ServerFrame) -> Start {
    match frame {
        ServerFrame::Subscribed(it) => (it.answer.known().unwrap().spelling(), it.from, it.head),
        other => panic!("not subscribed: {other:?}"),
    }
}

pub(super) fn disconnect(frame: ServerFrame) -> Disconnect {
    match frame {
        ServerFrame::Disconnect(disconnect) => disconnect,
        other => panic!("not the end: {other:?}"),
    }
}

/// Asserts that a summarized item is the message at this position.
#[track_caller]
pub(super) fn assert_at(item: &str, epoch: u64, offset: u64) {
    let at = format!("{epoch}-{offset} ");
    assert!(item.starts_with(&at), "{at}is not {item:.30}");
}

pub(super) fn cursor_of(positions: &[(&str, Position)]) -> Cursor {
    let mut cursor = Cursor::default();
    for (name, at) in positions {
        cursor.set(topic(name).hash64(), *at);
    }
    cursor
}
