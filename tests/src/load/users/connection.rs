//! A connection on any transport that joins topics without subscribing. `user` decides when it
//! opens and closes.

use std::time::Duration;

use ::http::{Method, StatusCode};
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::{Value, json};
use tonic_types::StatusExt as _;

use crate::wire::grpc::pb::subscriber_client::SubscriberClient;
use crate::wire::grpc::{self, pb};
use crate::wire::http;
use crate::wire::session::{Node, Transport};
use crate::wire::ws::{Ws, WsEvent};

/// The shortest heartbeat that a node allows, so that a silent node is noticed well within the
/// grace period. Polls use the same interval.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(5);
/// How long a poll keeps its membership after the response.
pub(super) const STAY: Duration = Duration::from_secs(20);

/// The topics that a connection joins, and its identity.
#[derive(Clone, Debug)]
pub(crate) struct Visit {
    pub(crate) topics: Vec<String>,
    /// `None` for a guest.
    pub(crate) member: Option<String>,
    pub(crate) data: Option<Value>,
}

/// An error returned by a node.
#[derive(Debug, thiserror::Error)]
#[error("refused: {code}: {detail}")]
pub(crate) struct Refused {
    pub(crate) code: String,
    pub(crate) detail: String,
}

impl Refused {
    /// Parses an error frame or response body.
    pub(crate) fn of_json(json: &Value) -> Self {
        let text = |member: &str| json[member].as_str().unwrap_or_default().to_owned();
        Self {
            code: text("code"),
            detail: text("detail"),
        }
    }

    /// Converts a node's gRPC error. A status from any other source is passed on unchanged.
    pub(crate) fn of_status(status: tonic::Status) -> anyhow::Error {
        match status.get_details_error_info() {
            Some(info) => anyhow::Error::new(Self {
                code: info.reason.to_lowercase(),
                detail: status.message().to_owned(),
            }),
            None => status.into(),
        }
    }
}

/// A connection that has joined its topics.
pub(crate) enum Connection {
    Ws(Box<Ws>),
    Stream(Incoming),
    Grpc(Box<tonic::Streaming<pb::SubscribeResponse>>),
    /// A poll that has completed.
    Polled,
}

impl Connection {
    /// Connects and waits until the node confirms that all topics are joined.
    pub(crate) async fn open(transport: Transport, node: &Node, visit: &Visit) -> Result<Self> {
        let beat = HEARTBEAT.as_secs();
        let (path, rest) = match transport {
            Transport::Ws => return Self::open_ws(node, visit).await,
            Transport::Grpc => return Self::open_grpc(node, visit).await,
            Transport::Sse => ("sse", format!("heartbeat={beat}")),
            Transport::Tail => ("tail", format!("heartbeat={beat}")),
            Transport::LongPoll => ("poll", format!("stay={}&wait={beat}", STAY.as_secs())),
            Transport::ShortPoll => ("poll", format!("stay={}", STAY.as_secs())),
        };
        let url = format!("/v1/{path}?{}&{rest}", query(visit));
        let answer = http::open(&node.edge, Method::GET, &url, &[], Bytes::new()).await?;
        let status = answer.status();
        if status == StatusCode::OK && path != "poll" {
            let mut stream = Self::Stream(answer.into_body());
            if transport == Transport::Sse {
                // A retryable error has status 200 here, and is the only event of the stream.
                stream.next_event().await?;
            }
            return Ok(stream);
        }
        let body = answer.into_body().collect().await?.to_bytes();
        if status != StatusCode::OK {
            let json = serde_json::from_slice(&body).with_context(|| status.to_string())?;
            bail!(Refused::of_json(&json));
        }
        Ok(Self::Polled)
    }

    async fn open_ws(node: &Node, visit: &Visit) -> Result<Self> {
        let mut ws = Ws::open(&node.edge, "").await?;
        let hello = json!({"type": "hello", "heartbeat_ms": HEARTBEAT.as_millis()});
        ws.send(&hello).await?;
        answer(&mut ws, "welcome").await?;
        let mut connection = Self::Ws(Box::new(ws));
        connection.join(visit).await?;
        Ok(connection)
    }

    async fn open_grpc(node: &Node, visit: &Visit) -> Result<Self> {
        let join = |topic: &String| pb::Join {
            topic: topic.clone(),
            member: visit.member.clone().unwrap_or_default(),
            guest: visit.member.is_none(),
            data: visit.data.iter().map(Value::to_string).collect(),
            ..pb::Join::default()
        };
        let request = pb::SubscribeRequest {
            joins: visit.topics.iter().map(join).collect(),
            heartbeat_ms: HEARTBEAT.as_millis().try_into()?,
            ..pb::SubscribeRequest::default()
        };
        let mut client = SubscriberClient::new(grpc::channel(&node.grpc).await?);
        let stream = client.subscribe(request).await;
        let stream = stream.map_err(Refused::of_status)?.into_inner();
        Ok(Self::Grpc(Box::new(stream)))
    }

    /// Joins over a WebSocket, or updates the member's data.
    pub(super) async fn join(&mut self, visit: &Visit) -> Result<()> {
        let ws = self.ws()?;
        for topic in &visit.topics {
            let mut frame = json!({"type": "join", "id": 1, "topic": topic});
            match &visit.member {
                Some(member) => frame["member"] = json!(member),
                None => frame["guest"] = json!(true),
            }
            if let Some(data) = &visit.data {
                frame["data"] = data.clone();
            }
            ws.send(&frame).await?;
            let joined = answer(ws, "joined").await?;
            let member = joined["member"].as_str();
            ensure!(member == visit.member.as_deref(), "{frame}: {joined}");
        }
        Ok(())
    }

    /// Leaves over a WebSocket.
    pub(crate) async fn leave(&mut self, visit: &Visit) -> Result<()> {
        let ws = self.ws()?;
        for topic in &visit.topics {
            let frame = json!({"type": "leave", "id": 2, "topic": topic});
            ws.send(&frame).await?;
            answer(ws, "left").await?;
        }
        Ok(())
    }

    fn ws(&mut self) -> Result<&mut Ws> {
        match self {
            Self::Ws(ws) => Ok(ws),
            _ => bail!("only a WebSocket can say more"),
        }
    }

    /// Waits for any traffic. An error describes how the connection ended.
    pub(super) async fn next_event(&mut self) -> Result<()> {
        match self {
            Self::Ws(ws) => match ws.next_event().await? {
                WsEvent::Ping => {}
                WsEvent::Frame(frame) if frame["type"] == "heartbeat" => {}
                other => bail!("ended: {other:?}"),
            },
            Self::Stream(body) => {
                let frame = body.frame().await.context("the stream has ended")??;
                let bytes = frame.into_data().unwrap_or_default();
                let text = String::from_utf8_lossy(&bytes);
                ensure!(!text.contains("disconnect"), "ended: {text}");
            }
            Self::Grpc(stream) => {
                let response = stream.message().await?.context("the stream has ended")?;
                if let Some(pb::subscribe_response::Event::Disconnect(end)) = response.event {
                    bail!("ended: {}", end.code);
                }
            }
            Self::Polled => bail!("a poll ends with its answer"),
        }
        Ok(())
    }
}

/// The next frame, which must be of this type.
async fn answer(ws: &mut Ws, wanted: &str) -> Result<Value> {
    let frame = ws.frame().await?;
    ensure!(frame["type"] == wanted, Refused::of_json(&frame));
    Ok(frame)
}

fn query(visit: &Visit) -> String {
    let data = visit.data.as_ref().map(Value::to_string);
    let topics = visit.topics.iter();
    let mut pairs: Vec<(&str, &str)> = topics.map(|topic| ("join", topic.as_str())).collect();
    pairs.push(match &visit.member {
        Some(member) => ("member", member),
        None => ("guest", "true"),
    });
    pairs.extend(data.as_deref().map(|data| ("data", data)));
    http::query(&pairs)
}
