//! Publish/subscribe of Redis, over RESP2. It has no idempotency keys.

use crate::http::number;
use crate::session::{Session, Sink};

pub fn subscriber(topic: &str) -> Box<dyn Session> {
    Box::new(Client {
        topic: Some(topic.into()),
    })
}

pub fn publisher() -> Box<dyn Session> {
    Box::new(Client { topic: None })
}

struct Client {
    /// `None` for a publisher.
    topic: Option<String>,
}

fn command(out: &mut Vec<u8>, words: &[&[u8]]) {
    out.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words {
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// One value of up to three parts at the start of `buf`, and its length; integers come as digits.
fn value(buf: &[u8]) -> Option<([&[u8]; 3], usize)> {
    let line = |at: usize| {
        let len = memchr::memchr(b'\n', buf.get(at..)?)?;
        Some((&buf[at..at + len - 1], at + len + 1))
    };
    let (first, mut at) = line(0)?;
    let mut parts: [&[u8]; 3] = [b""; 3];
    let Some(count) = first.strip_prefix(b"*") else {
        parts[0] = first;
        return Some((parts, at));
    };
    for part in parts.iter_mut().take(number(count)) {
        let (head, next) = line(at)?;
        (*part, at) = match head.strip_prefix(b"$") {
            Some(len) => {
                let end = next + number(len);
                (buf.get(next..end)?, end + 2)
            }
            None => (head, next),
        };
    }
    (at <= buf.len()).then_some((parts, at))
}

impl Session for Client {
    fn open(&mut self, out: &mut Vec<u8>, sink: &mut Sink<'_>) {
        match &self.topic {
            Some(topic) => command(out, &[b"SUBSCRIBE", topic.as_bytes()]),
            None => sink.ready(),
        }
    }

    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let mut used = 0;
        while let Some((parts, len)) = value(&buf[used..]) {
            match parts[0] {
                b"message" => sink.message(parts[2]),
                b"subscribe" => sink.ready(),
                response if response.starts_with(b":") => sink.ack(),
                response => sink.fail(response),
            }
            used += len;
        }
        used
    }

    fn publish(&mut self, topic: &str, payload: &[u8], out: &mut Vec<u8>) {
        command(out, &[b"PUBLISH", topic.as_bytes(), payload]);
    }

    fn pipeline(&self) -> usize {
        64
    }
}
