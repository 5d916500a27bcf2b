//! Shared test helpers: drafts, items, and a fake node with scripted responses.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::message::{Ack, Content, Draft, Key, Message, Meta};
use fanfare_core::position::Position;
use fanfare_host::{FastClock, Listener as _, SeededRng, TcpListener};
use fanfare_protocol::json::ack::Acked;
use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_protocol::json::{Received, ReceivedMessage};
use futures_util::{FutureExt as _, StreamExt as _};
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody as BoxBody;
use http_body_util::{BodyExt as _, BodyStream, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::Value;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::endpoint::Endpoints;
use crate::machine::Machine;

pub(crate) fn draft(topic: &str, key: Option<&'static str>) -> Draft {
    Draft {
        topic: topic.parse().unwrap(),
        content: Content {
            payload: Bytes::from_static(b"hi"),
            meta: Arc::new(Meta {
                content_type: "text/plain".parse().unwrap(),
                ..Meta::default()
            }),
        },
        key: key.map(|key| Key::new(Bytes::from_static(key.as_bytes())).unwrap()),
        key_age_ms: 0,
        ack: Ack::Committed,
        expect: None,
    }
}

pub(crate) fn acked(topic: &str, offset: u64) -> Acked {
    Acked::read(ack_json(topic, offset).as_bytes()).unwrap()
}

pub(crate) fn ack_json(topic: &str, offset: u64) -> String {
    format!(
        r#"{{"topic":"{topic}","position":"7-{offset}","class":"durable","reached":"durable","duplicate":false}}"#
    )
}

pub(crate) fn message(topic: &str, epoch: u64, offset: u64) -> Received {
    Received::Message(ReceivedMessage {
        topic: topic.parse().unwrap(),
        message: Message {
            position: Position::new(epoch, offset),
            wall_ms: 0,
            content: draft(topic, None).content,
        },
    })
}

pub(crate) fn gap(topic: &str, reason: &str, from: &str, to: &str) -> Received {
    let json = format!(
        r#"{{"type":"gap","topic":"{topic}","reason":"{reason}","from":"{from}","to":"{to}","missed":null}}"#
    );
    let ServerFrame::Items { mut items, .. } = ServerFrame::read(json.as_bytes()).unwrap() else {
        panic!("not an item")
    };
    items.remove(0)
}

/// Returns a machine with real sockets, seeded randomness, and a clock that runs 40 times as fast.
pub(crate) fn machine() -> Machine {
    Machine {
        clock: Arc::new(FastClock::new(40)),
        ..real_time()
    }
}

/// Like `machine`, with the real clock, for tests that must not time out on a slow machine.
pub(crate) fn real_time() -> Machine {
    Machine {
        chance: Arc::new(SeededRng::new(7)),
        ..Machine::real()
    }
}

pub(crate) type Answer = Response<BoxBody<Bytes, std::io::Error>>;

/// A fake node that responds from a script and records the requests.
pub(crate) struct FakeEdge {
    pub(crate) address: String,
    pub(crate) asked: Arc<Mutex<Vec<Recorded>>>,
    _accepting: AbortOnDropHandle<()>,
}

/// The parts of a request that tests check.
#[derive(Clone, Debug)]
pub(crate) struct Recorded {
    pub(crate) uri: String,
    pub(crate) headers: http::HeaderMap,
    pub(crate) body: Bytes,
}

impl Recorded {
    pub(crate) fn is_batch(&self) -> bool {
        self.uri.starts_with("/v1/publish/batch")
    }

    /// Returns the lines of a batch.
    pub(crate) fn lines(&self) -> Vec<Value> {
        let lines = serde_json::Deserializer::from_slice(&self.body).into_iter();
        lines.map(Result::unwrap).collect()
    }

    /// Returns the texts that this request publishes.
    pub(crate) fn texts(&self) -> Vec<String> {
        if !self.is_batch() {
            return vec![String::from_utf8_lossy(&self.body).into_owned()];
        }
        let text = |line: &Value| line["data"].as_str().unwrap().to_owned();
        self.lines().iter().map(text).collect()
    }

    /// Responds to a publish or a batch. `outcome` returns the ack or the problem for each text.
    pub(crate) fn respond(&self, outcome: impl Fn(&str) -> Result<String, String>) -> Answer {
        let mut outcomes = self.texts().into_iter().map(|text| outcome(&text));
        if !self.is_batch() {
            return match outcomes.next().unwrap() {
                Ok(ack) => answer(200, &ack),
                Err(problem) => answer(503, &problem),
            };
        }
        let lines = outcomes.enumerate().map(|(index, outcome)| match outcome {
            Ok(ack) => format!("{{\"index\":{index},\"ack\":{ack}}}\n"),
            Err(problem) => format!("{{\"index\":{index},\"error\":{problem}}}\n"),
        });
        answer(200, &lines.collect::<String>())
    }

    /// Acks every message of a publish or a batch.
    pub(crate) fn ack_all(&self) -> Answer {
        self.respond(|_| Ok(ack_json("news", 45)))
    }
}

impl FakeEdge {
    /// `script` is given the number of the request, from 0.
    pub(crate) async fn start(script: impl Fn(usize) -> Answer + Send + Sync + 'static) -> Self {
        Self::routes(move |number, _| script(number)).await
    }

    /// `script` is given the path and query, too.
    pub(crate) async fn routes(
        script: impl Fn(usize, &str) -> Answer + Send + Sync + 'static,
    ) -> Self {
        Self::requests(move |number, request| script(number, &request.uri)).await
    }

    /// Like `start`, but `script` is given the whole request, too.
    pub(crate) async fn requests(
        script: impl Fn(usize, &Recorded) -> Answer + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let asked = Arc::new(Mutex::new(Vec::new()));
        let (script, kept) = (Arc::new(script), asked.clone());
        let tasks = TaskTracker::new();
        let connections = tasks.clone();
        let accepting = tasks.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (script, asked) = (script.clone(), kept.clone());
                let service = service_fn(move |request: Request<Incoming>| {
                    let (script, asked) = (script.clone(), asked.clone());
                    async move {
                        let (parts, body) = request.into_parts();
                        let request = Recorded {
                            uri: parts.uri.to_string(),
                            headers: parts.headers,
                            body: body.collect().await?.to_bytes(),
                        };
                        let number = {
                            let mut asked = asked.lock();
                            asked.push(request.clone());
                            asked.len() - 1
                        };
                        Ok::<_, hyper::Error>(script(number, &request))
                    }
                });
                let served = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                connections.spawn(async move { served.await.ok() });
            }
        });
        Self {
            address,
            asked,
            _accepting: AbortOnDropHandle::new(accepting),
        }
    }

    pub(crate) fn endpoints(edges: &[&Self]) -> Endpoints {
        let urls: Vec<String> = edges
            .iter()
            .map(|e| format!("http://{}", e.address))
            .collect();
        Endpoints::read(&urls, &[]).unwrap()
    }

    pub(crate) fn asked(&self) -> Vec<Recorded> {
        self.asked.lock().clone()
    }
}

/// Returns a complete response.
pub(crate) fn answer(status: u16, body: &str) -> Answer {
    let body = Full::new(Bytes::from(body.to_owned())).map_err(|never| match never {});
    let body = http_body_util::BodyExt::boxed_unsync(body);
    Response::builder().status(status).body(body).unwrap()
}

/// Delays the body of a response until `release` is cancelled.
pub(crate) fn held_back(response: Answer, release: CancellationToken) -> Answer {
    response.map(|body| {
        let released = release.cancelled_owned().map(|()| BodyStream::new(body));
        StreamBody::new(released.flatten_stream()).boxed_unsync()
    })
}

/// Returns a response that streams these chunks and is then cut.
pub(crate) fn cut_after(pieces: &[&str]) -> Answer {
    stream(pieces, false)
}

/// Returns a response that streams these chunks and then stays silent.
pub(crate) fn silent_after(pieces: &[&str]) -> Answer {
    stream(pieces, true)
}

fn stream(pieces: &[&str], silent: bool) -> Answer {
    let pieces: Vec<_> = pieces
        .iter()
        .map(|piece| Ok(Frame::data(Bytes::from((*piece).to_owned()))))
        .collect();
    let rest = match silent {
        true => futures_util::stream::pending().boxed(),
        // A pause lets hyper write what it holds before the cut.
        false => futures_util::stream::once(async {
            tokio::task::yield_now().await;
            Err(std::io::Error::other("cut"))
        })
        .boxed(),
    };
    let frames = futures_util::stream::iter(pieces).chain(rest);
    Response::new(http_body_util::BodyExt::boxed_unsync(StreamBody::new(
        frames,
    )))
}

/// Returns an address on which nothing listens.
pub(crate) async fn nowhere() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    listener.local_addr().unwrap().to_string()
}
