//! One subscriber's session over any transport: opened at a position, read item by item, with the
//! cursor that the transport gives for a resume.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use ::http::Method;
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use hyper::body::Incoming;
use serde_json::{Value, json};

use super::grpc::Subscription;
use super::http::{self, HttpResponse};
use super::seen::{Attached, Seen};
use super::sse::{self, Part};
use super::ws::{Ws, WsEvent};

pub use crate::Node;
pub use fanfare_client::Transport;

/// Every transport.
pub const TRANSPORTS: [Transport; 6] = [
    Transport::Ws,
    Transport::Sse,
    Transport::LongPoll,
    Transport::Poll,
    Transport::Tail,
    Transport::Grpc,
];

/// Where a subscription starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Begin {
    /// `latest`, `earliest`, `last:N`, or a position.
    From(String),
    Cursor(String),
}

impl Begin {
    fn pair(&self) -> (&str, &str) {
        match self {
            Self::From(from) => ("from", from),
            Self::Cursor(cursor) => ("cursor", cursor),
        }
    }
}

/// An open session.
pub struct Session {
    kind: Kind,
    waiting: VecDeque<Seen>,
    cursor: Option<String>,
}

enum Kind {
    Ws(Box<Ws>),
    Sse(Incoming, sse::Parser),
    /// The body, and the beginning of its next line.
    Tail(Incoming, Vec<u8>),
    Poll {
        edge: String,
        next: String,
        wait: bool,
        attached: BTreeSet<String>,
        /// The topics whose end has been reported, which every later response repeats.
        ended: BTreeSet<String>,
    },
    Grpc(Box<Subscription>),
}

impl Session {
    /// Opens a session on topics. A polling session does not send a request yet.
    pub async fn open(
        transport: Transport,
        node: &Node,
        topics: &[&str],
        begin: &Begin,
    ) -> Result<Self> {
        let mut pairs: Vec<(&str, &str)> = topics.iter().map(|topic| ("topic", *topic)).collect();
        pairs.push(begin.pair());
        let kind = match transport {
            Transport::Ws => Kind::Ws(Box::new(open_ws(node, topics, begin).await?)),
            Transport::Sse => {
                let body = stream(node, "/v1/sse", &pairs, "text/event-stream").await?;
                Kind::Sse(body, sse::Parser::default())
            }
            Transport::Tail => {
                let body = stream(node, "/v1/tail", &pairs, "application/x-ndjson").await?;
                Kind::Tail(body, Vec::new())
            }
            Transport::LongPoll | Transport::Poll => {
                let wait = transport == Transport::LongPoll;
                pairs.extend(wait.then_some(("wait", "25")));
                Kind::Poll {
                    edge: node.edge.clone(),
                    next: format!("/v1/poll?{}", http::query(&pairs)),
                    wait,
                    attached: BTreeSet::new(),
                    ended: BTreeSet::new(),
                }
            }
            Transport::Grpc => Kind::Grpc(Box::new(
                Subscription::open(&node.grpc, topics, begin).await?,
            )),
        };
        Ok(Self {
            kind,
            waiting: VecDeque::new(),
            cursor: None,
        })
    }

    /// Returns the transport's cursor after everything that `next` has returned.
    pub fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref().filter(|_| self.waiting.is_empty())
    }

    /// Returns the next event, or `None` if the stream ended without a disconnect event.
    pub async fn next(&mut self) -> Result<Option<Seen>> {
        loop {
            if let Some(seen) = self.waiting.pop_front() {
                return Ok(Some(seen));
            }
            if !self.read().await? {
                return Ok(None);
            }
        }
    }

    /// Returns the next message. Fails on a gap or the end of the session, and skips other events.
    pub async fn message(&mut self) -> Result<super::seen::Message> {
        loop {
            match self.next().await? {
                Some(Seen::Message(message)) => return Ok(message),
                Some(Seen::Attached(_) | Seen::Heartbeat) => {}
                other => bail!("not a message: {other:?}"),
            }
        }
    }

    /// Reads until an event is queued. Returns false at the end of the stream.
    async fn read(&mut self) -> Result<bool> {
        match &mut self.kind {
            Kind::Ws(ws) => match ws.next_event().await? {
                WsEvent::Frame(frame) => take_frame(&frame, &mut self.waiting, &mut self.cursor)?,
                WsEvent::Ping => {}
                WsEvent::Closed { .. } | WsEvent::Cut => return Ok(false),
            },
            Kind::Sse(body, parser) => {
                let Some(bytes) = http::chunk(body).await else {
                    return Ok(false);
                };
                for part in parser.push(&bytes)? {
                    if let Part::Event(event) = part {
                        let value: Value = serde_json::from_str(&event.data)?;
                        self.waiting.push_back(Seen::from_json(&value)?);
                        if !event.id.is_empty() {
                            self.cursor = Some(event.id);
                        }
                    }
                }
            }
            Kind::Tail(body, buffer) => {
                let Some(bytes) = http::chunk(body).await else {
                    return Ok(false);
                };
                buffer.extend_from_slice(&bytes);
                while let Some(end) = buffer.iter().position(|b| *b == b'\n') {
                    let line: Vec<u8> = buffer.drain(..=end).collect();
                    let value: Value = serde_json::from_slice(&line)?;
                    self.waiting.push_back(Seen::from_json(&value)?);
                    if let Some(cursor) = value["cursor"].as_str() {
                        self.cursor = Some(cursor.to_owned());
                    }
                }
            }
            Kind::Poll {
                edge,
                next,
                wait,
                attached,
                ended,
            } => {
                if !*wait && !attached.is_empty() {
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
                let response = HttpResponse::read(get_ok(edge, next).await?).await?;
                *next = response.next().context("a poll without `next`")?;
                let value = response.json()?;
                take_poll(&value, attached, &mut self.waiting)?;
                take_ends(&value, ended, &mut self.waiting);
                self.cursor = value["cursor"].as_str().map(str::to_owned);
            }
            Kind::Grpc(subscription) => {
                return subscription.read(&mut self.waiting, &mut self.cursor).await;
            }
        }
        Ok(true)
    }
}

async fn open_ws(node: &Node, topics: &[&str], begin: &Begin) -> Result<Ws> {
    let mut ws = Ws::open(&node.edge, "").await?;
    let hello = json!({"type": "hello", "id": 1, "cursors": true, "client": "tests"});
    ws.request(&hello, "welcome").await?;
    let (member, value) = begin.pair();
    for (n, topic) in topics.iter().enumerate() {
        let mut frame = json!({"type": "subscribe", "id": n + 2, "topic": topic});
        frame[member] = json!(value);
        ws.send(&frame).await?;
    }
    Ok(ws)
}

async fn stream(node: &Node, path: &str, pairs: &[(&str, &str)], kind: &str) -> Result<Incoming> {
    let path = format!("{path}?{}", http::query(pairs));
    let response = get_ok(&node.edge, &path).await?;
    let given = response.headers().get("content-type");
    let is_expected = given.is_some_and(|given| given.as_bytes().starts_with(kind.as_bytes()));
    ensure!(is_expected, "content type {given:?}");
    Ok(response.into_body())
}

async fn get_ok(edge: &str, path: &str) -> Result<::http::Response<Incoming>> {
    http::ensure_ok(http::open(edge, Method::GET, path, &[], Bytes::new()).await?).await
}

fn take_frame(
    frame: &Value,
    waiting: &mut VecDeque<Seen>,
    cursor: &mut Option<String>,
) -> Result<()> {
    match frame["type"].as_str() {
        Some("items") => {
            for item in frame["items"].as_array().context("items without items")? {
                waiting.push_back(Seen::from_json(item)?);
            }
        }
        Some("subscribed" | "heartbeat" | "disconnect") => {
            waiting.push_back(Seen::from_json(frame)?);
        }
        Some("unsubscribed") if frame["code"] == "topic_ended" => {
            waiting.push_back(Seen::from_json(frame)?);
        }
        Some("unsubscribed" | "error") => {
            waiting.push_back(Seen::Disconnect {
                code: super::seen::text(frame, "code")?,
                advice: super::seen::text(frame, "advice")?,
                retry_after_ms: None,
            });
        }
        _ => bail!("an unexpected frame: {frame}"),
    }
    if let Some(text) = frame["cursor"].as_str() {
        *cursor = Some(text.to_owned());
    }
    Ok(())
}

/// Queues the events of a poll response. A topic counts as attached when it first appears.
fn take_poll(
    value: &Value,
    attached: &mut BTreeSet<String>,
    waiting: &mut VecDeque<Seen>,
) -> Result<()> {
    for (topic, row) in value["topics"]
        .as_object()
        .context("a poll without topics")?
    {
        if attached.insert(topic.clone()) {
            waiting.push_back(Seen::Attached(Attached::from_json(topic, row)?));
        }
    }
    for item in value["items"].as_array().context("a poll without items")? {
        waiting.push_back(Seen::from_json(item)?);
    }
    Ok(())
}

/// Queues the ends that a poll response is the first to report.
fn take_ends(value: &Value, ended: &mut BTreeSet<String>, waiting: &mut VecDeque<Seen>) {
    for (topic, row) in value["topics"].as_object().into_iter().flatten() {
        if let Some(end) = row["end"].as_str()
            && ended.insert(topic.clone())
        {
            let (topic, end) = (topic.clone(), end.to_owned());
            waiting.push_back(Seen::Ended { topic, end });
        }
    }
}
