//! Presence on every transport: connections that join topics without subscribing, and queries of
//! the members.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_checker::{Named, Roll};
use fanfare_client::{Machine, Transport};
use hyper::body::Incoming;
use serde_json::{Value, json};

use super::credential::{authorized, token};
use super::http::{self, HttpResponse};
use super::refused::Refused;
use super::ws::{Ws, WsEvent};
use crate::grpc::pb::presence_client::PresenceClient;
use crate::grpc::pb::subscriber_client::SubscriberClient;
use crate::grpc::{self, pb};
use crate::{Node, members};

/// How long a long poll waits for its response.
pub(crate) const POLL_WAIT: Duration = Duration::from_secs(5);
/// The maximum number of members in the response to a query.
const LIMIT: u32 = 1_000;

/// The topics that a connection joins, and its identity.
#[derive(Clone, Debug, Default)]
pub struct Visit {
    pub topics: Vec<String>,
    /// `None` for a guest.
    pub member: Option<String>,
    pub data: Option<Value>,
    /// `None` for the node's default.
    pub heartbeat: Option<Duration>,
    /// How long a poll keeps its membership after the response.
    pub stay: Duration,
}

/// A connection that has joined its topics.
pub enum Connection {
    Ws(Box<Ws>),
    Stream(Incoming),
    Grpc(Box<tonic::Streaming<pb::SubscribeResponse>>),
    /// A poll that has completed.
    Polled,
}

impl Connection {
    /// Connects, and waits until the node confirms that all topics are joined. `before_join` is
    /// called once the node is reached, and before it can learn of the visit.
    pub async fn open(
        machine: &Machine,
        transport: Transport,
        node: &Node,
        visit: &Visit,
        before_join: impl FnOnce(),
    ) -> Result<Self> {
        let connector = &machine.connector;
        let heartbeat_ms = visit.heartbeat.map(|every| every.as_millis() as u32);
        if transport == Transport::Grpc {
            let mut client = SubscriberClient::new(grpc::channel(connector, &node.grpc).await?);
            let request = pb::SubscribeRequest {
                joins: visit.grpc_joins(),
                heartbeat_ms: heartbeat_ms.unwrap_or(0),
                ..pb::SubscribeRequest::default()
            };
            before_join();
            let stream = client.subscribe(authorized(machine, request)).await;
            let stream = stream.map_err(Refused::from_status)?.into_inner();
            return Ok(Self::Grpc(Box::new(stream)));
        }
        let stream = connector.connect(&node.edge).await?;
        if transport == Transport::Ws {
            let mut ws = Ws::over(stream, &node.edge, "").await?;
            let mut hello = json!({"type": "hello"});
            if let Some(ms) = heartbeat_ms {
                hello["heartbeat_ms"] = json!(ms);
            }
            if let Some(token) = token(machine) {
                hello["token"] = json!(token);
            }
            ws.request(&hello, "welcome").await?;
            before_join();
            let mut connection = Self::Ws(Box::new(ws));
            connection.join(visit).await?;
            return Ok(connection);
        }
        before_join();
        let url = visit.url(transport);
        let response = http::get_as(machine, stream, &node.edge, &url).await?;
        if is_poll(transport) {
            HttpResponse::read(response).await?;
            return Ok(Self::Polled);
        }
        let mut connection = Self::Stream(response.into_body());
        if transport == Transport::Sse {
            // A retryable error has status 200 here, and is the only event of the stream.
            connection.next_event().await?;
        }
        Ok(connection)
    }

    /// Joins over a WebSocket, or updates the member's data.
    pub async fn join(&mut self, visit: &Visit) -> Result<()> {
        for topic in &visit.topics {
            let mut frame = json!({"type": "join", "id": 1, "topic": topic});
            match &visit.member {
                Some(member) => frame["member"] = json!(member),
                None => frame["guest"] = json!(true),
            }
            if let Some(data) = &visit.data {
                frame["data"] = data.clone();
            }
            let joined = self.ws()?.request(&frame, "joined").await?;
            let member = joined["member"].as_str();
            ensure!(member == visit.member.as_deref(), "{frame}: {joined}");
        }
        Ok(())
    }

    /// Leaves over a WebSocket.
    pub async fn leave(&mut self, topics: &[String]) -> Result<()> {
        for topic in topics {
            let frame = json!({"type": "leave", "id": 2, "topic": topic});
            self.ws()?.request(&frame, "left").await?;
        }
        Ok(())
    }

    fn ws(&mut self) -> Result<&mut Ws> {
        match self {
            Self::Ws(ws) => Ok(ws),
            _ => bail!("only a WebSocket can send further requests"),
        }
    }

    /// Waits for any traffic. An error describes how the connection ended.
    pub async fn next_event(&mut self) -> Result<()> {
        match self {
            Self::Ws(ws) => match ws.next_event().await? {
                WsEvent::Ping => {}
                WsEvent::Frame(frame) if frame["type"] == "heartbeat" => {}
                other => bail!("ended: {other:?}"),
            },
            Self::Stream(body) => {
                let bytes = http::chunk(body).await.context("the stream has ended")?;
                let text = String::from_utf8_lossy(&bytes);
                ensure!(!text.contains("disconnect"), "ended: {text}");
            }
            Self::Grpc(stream) => {
                let response = stream.message().await?.context("the stream has ended")?;
                if let Some(pb::subscribe_response::Event::Disconnect(end)) = response.event {
                    bail!("ended: {}", end.code);
                }
            }
            Self::Polled => bail!("a poll ends with its response"),
        }
        Ok(())
    }
}

impl Visit {
    /// Returns the URL that joins over one of the plain HTTP transports.
    fn url(&self, transport: Transport) -> String {
        let data = self.data.as_ref().map(Value::to_string);
        let topics = self.topics.iter();
        let mut pairs: Vec<(&str, &str)> = topics.map(|topic| ("join", topic.as_str())).collect();
        pairs.push(match &self.member {
            Some(member) => ("member", member),
            None => ("guest", "true"),
        });
        pairs.extend(data.as_deref().map(|data| ("data", data)));
        let (query, stay) = (http::query(&pairs), self.stay.as_secs());
        match (transport, self.heartbeat) {
            (Transport::LongPoll, _) => {
                format!("/v1/poll?{query}&stay={stay}&wait={}", POLL_WAIT.as_secs())
            }
            (Transport::Poll, _) => format!("/v1/poll?{query}&stay={stay}"),
            (_, Some(every)) => format!("/v1/{transport}?{query}&heartbeat={}", every.as_secs()),
            (_, None) => format!("/v1/{transport}?{query}"),
        }
    }

    fn grpc_joins(&self) -> Vec<pb::Join> {
        let join = |topic: &String| pb::Join {
            topic: topic.clone(),
            member: self.member.clone().unwrap_or_default(),
            guest: self.member.is_none(),
            data: self.data.iter().map(Value::to_string).collect(),
            ..pb::Join::default()
        };
        self.topics.iter().map(join).collect()
    }
}

pub(crate) fn is_poll(transport: Transport) -> bool {
    matches!(transport, Transport::LongPoll | Transport::Poll)
}

/// The transport of a member query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryTransport {
    Http,
    Grpc,
}

/// Queries a node for the members of a topic. Also returns whether they all fit in the response.
pub async fn query_members(
    machine: &Machine,
    transport: QueryTransport,
    node: &Node,
    topic: &str,
) -> Result<(Roll, bool)> {
    let connector = &machine.connector;
    if transport == QueryTransport::Http {
        let stream = connector.connect(&node.edge).await?;
        let url = format!("/v1/members?topic={topic}&limit={LIMIT}");
        let response = http::get_as(machine, stream, &node.edge, &url).await?;
        let response = HttpResponse::read(response).await?;
        // Callers ignore errors during faults, but no fault excuses a malformed response.
        let json = response.json().expect("the response is JSON");
        let roll = members::parse(&json).expect("the response is a member list");
        return Ok((roll, json["more"] != true));
    }
    let request = pb::ListMembersRequest {
        topic: topic.to_owned(),
        limit: Some(LIMIT),
        ..pb::ListMembersRequest::default()
    };
    let mut client = PresenceClient::new(grpc::channel(connector, &node.grpc).await?);
    let response = client.list(authorized(machine, request)).await;
    let response = response.map_err(Refused::from_status)?.into_inner();
    let named = |member: pb::Member| Named {
        id: member.id,
        data: Some(member.data).filter(|data| !data.is_empty()),
    };
    let roll = Roll {
        count: response.count,
        guests: response.guests.unwrap_or(0),
        partial: response.partial,
        members: response.members.into_iter().map(named).collect(),
        ..Roll::default()
    };
    Ok((roll, !response.more))
}
