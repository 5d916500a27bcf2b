//! The fanfare driver: WebSocket, polls, and publishing on a gRPC stream. SSE and HTTP publishing
//! use the generic sessions.

use crate::grpc::Grpc;
use crate::http;
use crate::session::{Session, Sink};
use crate::websocket::{TEXT, WebSocket};

pub fn websocket(topic: &str, resume: Option<&str>) -> Box<dyn Session> {
    let path = format!("/v1/ws?topic={topic}&cursor={}", resume.unwrap_or_default());
    Box::new(WebSocket::new(&path, "", TEXT, Items::default()))
}

/// A WebSocket subscriber. Its subscription is in the URL.
#[derive(Default)]
struct Items {
    cursor: Vec<u8>,
}

impl Session for Items {
    fn open(&mut self, _out: &mut Vec<u8>, _sink: &mut Sink<'_>) {}

    /// `buf` is one frame: a JSON object that begins with its type and, where it has a cursor, ends with that.
    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        match buf.split(|&byte| byte == b'"').nth(3) {
            Some(kind @ (b"items" | b"subscribed")) => {
                let cursor = buf.rsplit(|&byte| byte == b'"').nth(1).unwrap_or_default();
                self.cursor.clear();
                self.cursor.extend_from_slice(cursor);
                if kind == b"items" {
                    sink.messages(buf);
                } else {
                    sink.ready();
                }
            }
            Some(b"welcome" | b"heartbeat") => {}
            _ => sink.fail(buf),
        }
        buf.len()
    }

    fn position(&self) -> Option<String> {
        Some(String::from_utf8_lossy(&self.cursor).into_owned())
    }
}

pub fn grpc() -> Box<dyn Session> {
    Box::new(Grpc::new(
        "/fanfare.v1.Publisher/PublishStream",
        Drafts::default(),
    ))
}

/// Sends `PublishStreamRequest`s and reads their responses.
#[derive(Default)]
struct Drafts {
    published: usize,
    draft: Vec<u8>,
}

/// Appends a Protobuf varint: seven bits per byte, least significant first.
fn varint(out: &mut Vec<u8>, mut number: usize) {
    while number > 127 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends a Protobuf field of bytes.
fn field(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    out.push(number << 3 | 2);
    varint(out, bytes.len());
    out.extend_from_slice(bytes);
}

impl Session for Drafts {
    /// `buf` is one response: the id, then the receipt (field 2) or an error.
    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let id = buf.iter().skip(1).take_while(|&&byte| byte > 127).count() + 2;
        if buf.get(id) != Some(&(2 << 3 | 2)) {
            sink.fail(buf);
        }
        sink.ack();
        buf.len()
    }

    fn publish(&mut self, topic: &str, payload: &[u8], out: &mut Vec<u8>) {
        self.published += 1;
        self.draft.clear();
        field(&mut self.draft, 1, topic.as_bytes());
        field(&mut self.draft, 2, payload);
        field(&mut self.draft, 3, b"text/plain; charset=utf-8"); // as for HTTP publishes
        out.push(1 << 3);
        varint(out, self.published);
        field(out, 2, &self.draft);
    }

    fn pipeline(&self) -> usize {
        64 // the server's read-ahead limit
    }
}

/// Creates a long or short poller. Each response names the next URL.
pub fn poll(topic: &str, wait: &str, resume: Option<&str>) -> Box<dyn Session> {
    let path = format!("/v1/poll?topic={topic}{wait}");
    http::poll(path, resume, |_, head| {
        let mut link = head.get("link")?.split(|byte| b"<>".contains(byte));
        let [url, tag] = [link.nth(1)?, head.get("etag")?].map(String::from_utf8_lossy);
        Some(format!(
            "GET {url} HTTP/1.1\r\nHost: localhost\r\nIf-None-Match: {tag}\r\n\r\n"
        ))
    })
}
