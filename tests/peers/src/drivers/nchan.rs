//! Nchan, the nginx module, with the locations of `servers/nginx.conf`.

use crate::http;
use crate::session::{Session, Sink};
use crate::websocket::{Frames, TEXT, WebSocket};

/// Nchan has no idempotency keys.
pub fn publisher() -> Box<dyn Session> {
    http::publisher(|topic, payload, out| http::post(out, &format!("/pub/{topic}"), "", payload))
}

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

/// Creates a long or short poller, which identifies the last message with two headers.
pub fn poll(path: String, resume: Option<&str>) -> Box<dyn Session> {
    http::poll(path, resume, |path, head| {
        let last = [head.get("last-modified")?, head.get("etag")?];
        let [time, tag] = last.map(String::from_utf8_lossy);
        Some(format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nIf-Modified-Since: {time}\r\nIf-None-Match: {tag}\r\n\r\n"
        ))
    })
}
