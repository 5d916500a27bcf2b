//! NATS: core publish/subscribe over TCP and WebSocket, and JetStream (a durable stream with one ordered,
//! unacknowledged push consumer for each subscriber).

use std::sync::atomic::{AtomicU32, Ordering};

use memchr::memmem::find;

use crate::http::number;
use crate::keys;
use crate::session::{Session, Sink};
use crate::websocket::{BINARY, WebSocket};

#[derive(Clone, Copy, PartialEq)]
pub enum Via {
    Tcp,
    WebSocket,
    JetStream,
}

pub fn subscriber(via: Via, topic: &str, resume: Option<&str>) -> Box<dyn Session> {
    let client = Client {
        topic: Some(topic.into()),
        resume: resume.map(String::from),
        ..Client::new(via)
    };
    match via {
        Via::WebSocket => Box::new(WebSocket::new("/", "", BINARY, client)),
        Via::Tcp | Via::JetStream => Box::new(client),
    }
}

pub fn publisher(via: Via) -> Box<dyn Session> {
    Box::new(Client::new(via))
}

/// The JetStream stream, made by the first publisher over the subjects `bench.>`.
const STREAM: &str = r#"{"name":"BENCH","subjects":["bench.>"],"storage":"file","retention":"limits","max_msgs":1000000,"num_replicas":1}"#;

struct Client {
    /// `None` for a publisher.
    topic: Option<String>,
    jetstream: bool,
    resume: Option<String>,
    /// The subject on which JetStream replies to this session.
    inbox: String,
    /// Stream sequence of the last JetStream message.
    last: Vec<u8>,
}

fn put(out: &mut Vec<u8>, subject: &str, reply: &str, payload: &[u8]) {
    out.extend_from_slice(format!("PUB {subject} {reply} {}\r\n", payload.len()).as_bytes());
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

/// Like [`put`], with the header by which JetStream drops repeats. Core NATS would ignore it.
fn put_with_key(out: &mut Vec<u8>, subject: &str, reply: &str, payload: &[u8]) {
    let headers = format!("NATS/1.0\r\nNats-Msg-Id: {}\r\n\r\n", keys::hex());
    let (head, all) = (headers.len(), headers.len() + payload.len());
    out.extend_from_slice(format!("HPUB {subject} {reply} {head} {all}\r\n{headers}").as_bytes());
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

impl Client {
    fn new(via: Via) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let inbox = format!("_INBOX.bench.{}", NUMBER.fetch_add(1, Ordering::Relaxed));
        Self {
            topic: None,
            jetstream: via == Via::JetStream,
            resume: None,
            inbox,
            last: Vec::new(),
        }
    }

    /// Only JetStream's publishers announce headers, so the server removes them for subscribers.
    fn connect(&self, out: &mut Vec<u8>) {
        let headers = self.jetstream && self.topic.is_none();
        let options = format!(
            r#"{{"verbose":false,"pedantic":false,"lang":"bench","version":"1","protocol":1,"headers":{headers}}}"#
        );
        out.extend_from_slice(format!("CONNECT {options}\r\n").as_bytes());
    }

    /// Asks JetStream to create what this session needs. The reply arrives on the inbox (sid 9).
    fn ask_jetstream(&self, out: &mut Vec<u8>) {
        let inbox = &self.inbox;
        out.extend_from_slice(format!("SUB {inbox}.r 9\r\nSUB {inbox}.d 1\r\n").as_bytes());
        let (call, request) = match &self.topic {
            None => ("STREAM", STREAM.to_owned()),
            Some(topic) => {
                let after = self.resume.as_ref().map(|last| number(last.as_bytes()) + 1);
                let from = after.map_or(r#""new""#.into(), |next| {
                    format!(r#""by_start_sequence","opt_start_seq":{next}"#)
                });
                let config = format!(
                    r#"{{"deliver_subject":"{inbox}.d","filter_subject":"bench.{topic}","deliver_policy":{from},"ack_policy":"none","mem_storage":true,"inactive_threshold":30000000000}}"#
                );
                (
                    "CONSUMER",
                    format!(r#"{{"stream_name":"BENCH","config":{config}}}"#),
                )
            }
        };
        put(
            out,
            &format!("$JS.API.{call}.CREATE.BENCH"),
            &format!("{inbox}.r"),
            request.as_bytes(),
        );
    }

    /// `line` is "MSG subject sid [reply] size".
    #[inline]
    fn message(&mut self, line: &[u8], payload: &[u8], sink: &mut Sink<'_>) {
        if !self.jetstream {
            return sink.message(payload);
        }
        let mut words = line.split(|&byte| byte == b' ').skip(2);
        if words.next() == Some(b"9") {
            const ALREADY_EXISTS: &[u8] = b"10058";
            let refused =
                find(payload, b"\"error\"").is_some() && find(payload, ALREADY_EXISTS).is_none();
            match find(payload, b"\"type\"") {
                _ if refused => sink.fail(payload),
                Some(_) => sink.ready(), // the stream or the consumer exists
                None => sink.ack(),
            }
            return;
        }
        // $JS.ACK.<stream>.<consumer>.<deliveries>.<stream sequence>.<consumer sequence>....
        if let Some(sequence) = words
            .next()
            .and_then(|reply| reply.split(|&byte| byte == b'.').nth(5))
        {
            self.last.clear();
            self.last.extend_from_slice(sequence);
        }
        sink.message(payload);
    }
}

impl Session for Client {
    fn open(&mut self, _out: &mut Vec<u8>, _sink: &mut Sink<'_>) {} // the server speaks first

    fn feed(&mut self, buf: &[u8], out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let mut used = 0;
        while let Some(len) = memchr::memchr(b'\n', &buf[used..]) {
            let line = &buf[used..used + len];
            let after = used + len + 1;
            if line.starts_with(b"MSG ") {
                let line = line.trim_ascii_end();
                let size = number(line.rsplit(|&byte| byte == b' ').next().unwrap_or_default());
                let Some(payload) = buf.get(after..after + size + 2) else {
                    return used;
                };
                self.message(line, &payload[..size], sink);
                used = after + size + 2;
                continue;
            }
            if line.starts_with(b"INFO") {
                self.connect(out);
                if self.jetstream {
                    self.ask_jetstream(out);
                } else if let Some(topic) = &self.topic {
                    out.extend_from_slice(format!("SUB {topic} 1\r\n").as_bytes());
                }
                out.extend_from_slice(b"PING\r\n");
            } else if line.starts_with(b"PONG") && !self.jetstream {
                sink.ready();
            } else if line.starts_with(b"PING") {
                out.extend_from_slice(b"PONG\r\n");
            } else if line.starts_with(b"-ERR") {
                sink.fail(line);
            }
            used = after;
        }
        used
    }

    fn publish(&mut self, topic: &str, payload: &[u8], out: &mut Vec<u8>) {
        if self.jetstream {
            put_with_key(
                out,
                &format!("bench.{topic}"),
                &format!("{}.r", self.inbox),
                payload,
            );
        } else {
            put(out, topic, "", payload);
        }
    }

    fn pipeline(&self) -> usize {
        if self.jetstream { 64 } else { usize::MAX }
    }

    fn position(&self) -> Option<String> {
        (!self.last.is_empty()).then(|| String::from_utf8_lossy(&self.last).into_owned())
    }
}
