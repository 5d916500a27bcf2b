//! Nchan, the nginx module, with the locations of `servers/nginx.conf`.

use crate::http::answer;
use crate::session::{Session, Sink};
use crate::websocket::{Frames, TEXT, WebSocket};

pub fn websocket(topic: &str) -> Box<dyn Session> {
    Box::new(WebSocket::new(&format!("/sub/{topic}"), "", TEXT, Frames))
}

/// Subscribes as a resumable client does, with each message preceded by its id.
pub fn websocket_with_ids(topic: &str, resume: Option<&str>) -> Box<dyn Session> {
    let path = match resume {
        Some(id) => format!("/sub/{topic}?last_event_id={id}"),
        None => format!("/sub/{topic}"),
    };
    let headers = "Sec-WebSocket-Protocol: ws+meta.nchan\r\n";
    Box::new(WebSocket::new(&path, headers, TEXT, WithIds::default()))
}

/// Frames of "id: …", an empty line and the message.
#[derive(Default)]
struct WithIds(Vec<u8>);

impl Session for WithIds {
    fn open(&mut self, _out: &mut Vec<u8>, sink: &mut Sink<'_>) {
        sink.ready();
    }

    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        if let Some(line) = buf.strip_prefix(b"id: ") {
            self.0.clear();
            self.0
                .extend(line.iter().take_while(|&&byte| byte != b'\n'));
        }
        sink.message(buf);
        buf.len()
    }

    fn position(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| String::from_utf8_lossy(&self.0).into_owned())
    }
}

/// Creates a long or short poller. Each response is followed at once by the next request, which
/// identifies the last message with If-Modified-Since and If-None-Match.
pub fn poll(path: &str, resume: Option<&str>) -> Box<dyn Session> {
    let first = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n");
    let last = resume.unwrap_or_default().to_owned();
    let next = format!("{first}{last}\r\n").into_bytes();
    Box::new(Poll { first, next, last })
}

struct Poll {
    /// The request without the headers in `last`.
    first: String,
    next: Vec<u8>,
    /// The header lines that identify the last message received.
    last: String,
}

impl Session for Poll {
    fn open(&mut self, out: &mut Vec<u8>, sink: &mut Sink<'_>) {
        out.extend_from_slice(&self.next);
        sink.ready(); // there is no response until there is a message
    }

    fn feed(&mut self, buf: &[u8], out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let Some((head, body, len)) = answer(buf) else {
            return 0;
        };
        match (head.status, head.get("last-modified"), head.get("etag")) {
            (200, Some(time), Some(tag)) => {
                sink.messages(body);
                let [time, tag] = [time, tag].map(String::from_utf8_lossy);
                self.last = format!("If-Modified-Since: {time}\r\nIf-None-Match: {tag}\r\n");
                self.next = format!("{}{}\r\n", self.first, self.last).into_bytes();
            }
            (304, ..) => sink.empty(),
            _ => sink.fail(buf),
        }
        out.extend_from_slice(&self.next);
        len
    }

    fn position(&self) -> Option<String> {
        (!self.last.is_empty()).then(|| self.last.clone())
    }
}
