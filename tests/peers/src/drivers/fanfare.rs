//! The fanfare driver: WebSocket, polls, and publishing over HTTP and on a gRPC stream. SSE uses the
//! generic session.

use crate::grpc::Grpc;
use crate::http;
use crate::keys;
use crate::protobuf::{self, Value, field, number_field};
use crate::session::{Session, Sink};
use crate::tokens;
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

const TEXT_TYPE: &str = "text/plain; charset=utf-8";
const PUBLISH_STREAM: &str = "/fanfare.v1.Publisher/PublishStream";

fn bearer() -> String {
    format!(
        "Bearer {}",
        tokens::sign("backend", r#""fanfare":{"publish":[">"]}"#)
    )
}

/// Sends the headers of a first attempt of `clients/go`, after these lines.
fn worker(authorization: String) -> Box<dyn Session> {
    http::publisher(move |topic, payload, out| {
        let key = keys::hex();
        let headers = format!(
            "{authorization}User-Agent: fanfare-go\r\nContent-Type: {TEXT_TYPE}\r\n\
             Idempotency-Age: 0\r\nIdempotency-Key: {key}\r\nAccept-Encoding: gzip\r\n"
        );
        http::post(
            out,
            &format!("/v1/publish?topic={topic}"),
            &headers,
            payload,
        );
    })
}

pub fn http() -> Box<dyn Session> {
    worker(String::new())
}

pub fn http_with_token() -> Box<dyn Session> {
    worker(format!("Authorization: {}\r\n", bearer()))
}

pub fn grpc() -> Box<dyn Session> {
    Box::new(Grpc::new(PUBLISH_STREAM, Drafts::default()))
}

pub fn grpc_with_token() -> Box<dyn Session> {
    Box::new(Grpc::new(PUBLISH_STREAM, Drafts::default()).with_authorization(bearer()))
}

/// Sends `PublishStreamRequest`s and reads their responses.
#[derive(Default)]
struct Drafts {
    published: usize,
    draft: Vec<u8>,
}

/// Returns the reason in the `ErrorInfo` of a `google.rpc.Status`.
fn error_code(status: &[u8]) -> Option<&[u8]> {
    let is_error_info =
        |any: &&[u8]| protobuf::bytes(any, 1).any(|url| url.ends_with(b".ErrorInfo"));
    let detail = protobuf::bytes(status, 3).find(is_error_info)?;
    let info = protobuf::bytes(detail, 2).next()?;
    protobuf::bytes(info, 1).next()
}

impl Session for Drafts {
    /// `buf` is one response: the id (field 1), and the receipt (field 2) or an error (field 3).
    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let mut fields = protobuf::fields(buf);
        match (fields.next(), fields.next()) {
            (Some((1, Value::Number(id))), Some((2, _))) => sink.receipt(id),
            (_, Some((3, Value::Bytes(status)))) => match error_code(status) {
                Some(code) => sink.refusal(code),
                None => sink.fail(buf),
            },
            _ => sink.fail(buf),
        }
        buf.len()
    }

    fn publish(&mut self, topic: &str, payload: &[u8], out: &mut Vec<u8>) {
        self.published += 1;
        self.draft.clear();
        field(&mut self.draft, 1, topic.as_bytes());
        field(&mut self.draft, 2, payload);
        field(&mut self.draft, 3, TEXT_TYPE.as_bytes());
        field(&mut self.draft, 6, keys::uuid().as_bytes());
        number_field(out, 1, self.published);
        field(out, 2, &self.draft);
    }

    fn pipeline(&self) -> usize {
        1024 // the server's read-ahead limit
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::Collect;

    fn message(fields: &[(u8, &[u8])]) -> Vec<u8> {
        let mut out = Vec::new();
        for (number, bytes) in fields {
            field(&mut out, *number, bytes);
        }
        out
    }

    #[test]
    fn receipts_keep_their_ids_and_refusals_are_counted_by_code() {
        let retry = message(&[(1, b"type.googleapis.com/google.rpc.RetryInfo")]);
        let info = message(&[
            (1, b"type.googleapis.com/google.rpc.ErrorInfo"),
            (2, &message(&[(1, b"OVERLOADED"), (2, b"fanfare")])),
        ]);
        let status = message(&[(2, b"no room"), (3, &retry), (3, &info)]);
        let mut collect = Collect::default();
        collect.status.unacked = 2;
        for (id, result) in [(300, (2, &b""[..])), (301, (3, &status[..]))] {
            let mut response = Vec::new();
            number_field(&mut response, 1, id);
            response.extend(message(&[result]));
            collect.drip(&mut Drafts::default(), &response, response.len());
        }
        assert_eq!(collect.status.receipts, [(300, 9)]);
        assert_eq!(collect.meter.refused, [("overloaded".into(), 1)].into());
        assert_eq!((collect.status.unacked, collect.meter.failure), (0, None));
    }
}
