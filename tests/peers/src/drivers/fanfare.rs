//! The fanfare driver: WebSocket, polls, and publishing on a gRPC stream. SSE and HTTP publishing
//! use the generic sessions.

use crate::grpc::Grpc;
use crate::http::answer;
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
    fn open(&mut self, _out: &mut Vec<u8>, sink: &mut Sink<'_>) {
        sink.ready();
    }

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

/// Creates a long or short poller. Each response names the next URL, and a 304 means that nothing
/// is new. `resume` is a whole request.
pub fn poll(topic: &str, wait: &str, resume: Option<&str>) -> Box<dyn Session> {
    let first = || format!("GET /v1/poll?topic={topic}{wait} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    Box::new(Poll(resume.map_or_else(first, String::from).into_bytes()))
}

/// The next request.
struct Poll(Vec<u8>);

impl Session for Poll {
    fn open(&mut self, out: &mut Vec<u8>, sink: &mut Sink<'_>) {
        out.extend_from_slice(&self.0);
        sink.ready(); // a long poll returns only with a message
    }

    fn feed(&mut self, buf: &[u8], out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let Some((head, body, len)) = answer(buf) else {
            return 0;
        };
        match (head.status, head.get("link"), head.get("etag")) {
            (200, Some(link), Some(tag)) => {
                sink.messages(body);
                let url = link
                    .split(|byte| b"<>".contains(byte))
                    .nth(1)
                    .unwrap_or(link);
                let [url, tag] = [url, tag].map(String::from_utf8_lossy);
                let next = format!(
                    "GET {url} HTTP/1.1\r\nHost: localhost\r\nIf-None-Match: {tag}\r\n\r\n"
                );
                self.0 = next.into_bytes();
            }
            (304, ..) => sink.empty(),
            _ => sink.fail(buf),
        }
        out.extend_from_slice(&self.0);
        len
    }

    fn position(&self) -> Option<String> {
        Some(String::from_utf8_lossy(&self.0).into_owned())
    }
}
