//! An HTTP/1.1 client: in-place response parsing, and connections that publish and poll.

use crate::session::{Session, Sink};

/// How the end of a response body is marked.
#[derive(PartialEq)]
pub enum Body {
    Length(usize),
    Chunked,
    ToClose,
}

/// The head of a response.
pub struct Head<'a> {
    pub status: u16,
    /// Length of the head with its empty line.
    pub len: usize,
    pub body: Body,
    bytes: &'a [u8],
}

/// A decimal number.
pub fn number(digits: &[u8]) -> usize {
    digits.iter().fold(0, |value, digit| {
        value * 10 + usize::from(digit.wrapping_sub(b'0'))
    })
}

impl<'a> Head<'a> {
    /// Parses the head at the start of `buf`; `None` until it is whole.
    pub fn parse(buf: &'a [u8]) -> Option<Self> {
        let len = memchr::memmem::find(buf, b"\r\n\r\n")? + 4;
        let status = number(buf.get(9..12)?) as u16;
        let mut head = Self {
            status,
            len,
            body: Body::ToClose,
            bytes: &buf[..len],
        };
        if matches!(status, 100..=199 | 204 | 304) {
            head.body = Body::Length(0);
        } else if let Some(length) = head.get("content-length") {
            head.body = Body::Length(number(length));
        } else if head.get("transfer-encoding").is_some() {
            head.body = Body::Chunked;
        }
        Some(head)
    }

    /// The value of the header `name` (lower case).
    pub fn get(&self, name: &str) -> Option<&'a [u8]> {
        self.bytes
            .split(|&byte| byte == b'\n')
            .skip(1)
            .find_map(|line| {
                let colon = line.get(name.len())?;
                let hit =
                    *colon == b':' && line[..name.len()].eq_ignore_ascii_case(name.as_bytes());
                hit.then(|| line[name.len() + 1..].trim_ascii())
            })
    }
}

/// Parses the response at the start of `buf` into its head, raw body and length, or returns `None`
/// if it is incomplete. A chunked body keeps its chunk lines, which is enough to find stamps.
pub fn parse_response(buf: &[u8]) -> Option<(Head<'_>, &[u8], usize)> {
    let head = Head::parse(buf)?;
    let rest = &buf[head.len..];
    let body = match head.body {
        Body::Length(length) => length,
        Body::Chunked if rest.starts_with(b"0\r\n\r\n") => 5,
        Body::Chunked => memchr::memmem::find(rest, b"\r\n0\r\n\r\n")? + 7,
        Body::ToClose => rest.len(),
    };
    let body = rest.get(..body)?;
    let len = head.len + body.len();
    Some((head, body, len))
}

/// Appends a POST request. `headers` holds whole extra header lines.
pub fn post(out: &mut Vec<u8>, path: &str, headers: &str, body: &[u8]) {
    let len = body.len();
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {len}\r\n\r\n"
    );
    out.extend_from_slice(head.as_bytes());
    out.extend_from_slice(body);
}

/// Creates a connection that publishes with one request at a time, which `write` makes from a topic
/// and a payload.
pub fn publisher(write: impl Fn(&str, &[u8], &mut Vec<u8>) + 'static) -> Box<dyn Session> {
    Box::new(Publisher(write))
}

struct Publisher<W>(W);

impl<W: Fn(&str, &[u8], &mut Vec<u8>)> Session for Publisher<W> {
    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let mut used = 0;
        while let Some((head, _, len)) = parse_response(&buf[used..]) {
            match head.status {
                200..300 => sink.ack(),
                _ => sink.fail(&buf[used..used + len]),
            }
            used += len;
        }
        used
    }

    fn publish(&mut self, topic: &str, payload: &[u8], out: &mut Vec<u8>) {
        self.0(topic, payload, out);
    }

    fn pipeline(&self) -> usize {
        1 // like real clients, since few servers support pipelining
    }
}

/// Writes the request that follows a response with messages, given the path of the first request.
pub type NextPoll = fn(&str, &Head<'_>) -> Option<String>;

/// A long or short poller. Each response is followed at once by the next request, and a 304 means
/// that nothing is new.
struct Poll {
    path: String,
    request: String,
    next: NextPoll,
}

/// Creates a poller. `resume` is a whole request.
pub fn poll(path: String, resume: Option<&str>, next: NextPoll) -> Box<dyn Session> {
    let first = || format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    let request = resume.map_or_else(first, String::from);
    Box::new(Poll {
        path,
        request,
        next,
    })
}

impl Session for Poll {
    fn open(&mut self, out: &mut Vec<u8>, sink: &mut Sink<'_>) {
        out.extend_from_slice(self.request.as_bytes());
        sink.ready(); // a long poll returns only with a message
    }

    fn feed(&mut self, buf: &[u8], out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let Some((head, body, len)) = parse_response(buf) else {
            return 0;
        };
        if head.status == 304 {
            sink.empty();
        } else if head.status == 200
            && let Some(next) = (self.next)(&self.path, &head)
        {
            sink.messages(body);
            self.request = next;
        } else {
            sink.fail(buf);
        }
        out.extend_from_slice(self.request.as_bytes());
        len
    }

    fn position(&self) -> Option<String> {
        Some(self.request.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_responses_are_parsed() {
        let text = b"HTTP/1.1 201 Created\r\nContent-Length: 3\r\nEtag: \"x\"\r\n\r\nabcHTTP/1.1 304 No\r\n\r\n";
        let (head, body, len) = parse_response(text).unwrap();
        assert_eq!(
            (head.status, body, head.get("etag")),
            (201, b"abc".as_slice(), Some(b"\"x\"".as_slice()))
        );
        assert_eq!(parse_response(&text[len..]).unwrap().0.status, 304);
        assert!(parse_response(&text[..len - 1]).is_none());
    }
}
