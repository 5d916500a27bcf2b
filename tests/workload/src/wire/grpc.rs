//! A gRPC client generated from the public protos by the tests themselves.

use std::collections::VecDeque;
use std::fmt::Debug;

use anyhow::{Context as _, Result, ensure};
use fanfare_core::position::Position;
use tonic::transport::Channel;

use super::machine;
use super::seen::{Attached, Gap, Message, Seen, millis};
use super::session::Begin;

pub use crate::grpc::{METHODS, pb};

use pb::cluster_admin_client::ClusterAdminClient;
use pb::subscriber_client::SubscriberClient;
use pb::topic_admin_client::TopicAdminClient;

/// A channel to a node's gRPC endpoint.
pub async fn channel(address: &str) -> Result<Channel> {
    crate::grpc::channel(&machine::current().connector, address).await
}

/// Connects to a node's `ClusterAdmin` service.
pub async fn cluster_admin(address: &str) -> Result<ClusterAdminClient<Channel>> {
    Ok(ClusterAdminClient::new(channel(address).await?))
}

/// Connects to a node's `TopicAdmin` service.
pub async fn topic_admin(address: &str) -> Result<TopicAdminClient<Channel>> {
    Ok(TopicAdminClient::new(channel(address).await?))
}

/// Returns the topics in a node's replica of a shard. A large topic comes in several parts.
pub async fn dump_shard(address: &str, shard: u32) -> Result<Vec<pb::TopicDump>> {
    let mut admin = cluster_admin(address).await?;
    let response = admin.dump_shard(pb::DumpShardRequest { shard }).await?;
    let (mut stream, mut parts) = (response.into_inner(), Vec::new());
    while let Some(part) = stream.message().await? {
        parts.push(part);
    }
    Ok(parts)
}

/// Returns the cluster as a node sees it.
pub async fn view(address: &str) -> Result<pb::ClusterView> {
    crate::grpc::view(&machine::current().connector, address).await
}

/// Sets the class and the retention of the topics that match `pattern`.
pub async fn retain(
    address: &str,
    pattern: &str,
    class: pb::Class,
    count: u64,
    bytes: impl Into<Option<u64>>,
) -> Result<()> {
    let request = pb::PutRuleRequest {
        pattern: pattern.to_owned(),
        rules: Some(pb::Rules {
            class: class.into(),
            retain_count: Some(count),
            retain_bytes: bytes.into(),
            ..pb::Rules::default()
        }),
        ..Default::default()
    };
    let mut admin = topic_admin(address).await?;
    let set = admin.put_rule(request).await;
    set.map(drop)
        .with_context(|| format!("the rule for {pattern}"))
}

/// An open `Subscribe` call.
pub(super) struct Subscription {
    stream: tonic::Streaming<pb::SubscribeResponse>,
}

impl Subscription {
    /// Subscribes to topics.
    pub async fn open(address: &str, topics: &[&str], begin: &Begin) -> Result<Self> {
        let mut client = SubscriberClient::new(channel(address).await?);
        let (at, time, cursor) = match begin {
            Begin::Cursor(cursor) => (None, None, cursor.clone()),
            Begin::From(from) => match from.strip_prefix("time:") {
                Some(time) => (None, Some(time.parse()?), String::new()),
                None => (Some(start_at(from)?), None, String::new()),
            },
        };
        let start = |topic: &&str| pb::Start {
            topic: (*topic).to_owned(),
            at,
            time,
            ..pb::Start::default()
        };
        let request = pb::SubscribeRequest {
            topics: topics.iter().map(start).collect(),
            cursor,
            cursors: true,
            ..pb::SubscribeRequest::default()
        };
        let stream = client.subscribe(request).await?.into_inner();
        Ok(Self { stream })
    }

    /// Reads the next event. Returns false at the end of the stream.
    pub async fn read(
        &mut self,
        waiting: &mut VecDeque<Seen>,
        cursor: &mut Option<String>,
    ) -> Result<bool> {
        use pb::subscribe_response::Event;
        let Ok(Some(response)) = self.stream.message().await else {
            return Ok(false);
        };
        let mut note = |text: String| {
            if !text.is_empty() {
                *cursor = Some(text);
            }
        };
        match response.event.context("an event without a kind")? {
            Event::Subscribed(subscribed) => {
                note(subscribed.cursor.clone());
                waiting.push_back(Seen::Attached(attached(&subscribed)?));
            }
            Event::Items(items) => {
                ensure!(!items.items.is_empty(), "items without an item");
                for item in items.items {
                    waiting.push_back(seen(item)?);
                }
                note(items.cursor);
            }
            Event::Ended(ended) => {
                let end = plain(ended.end());
                note(ended.cursor);
                let topic = ended.topic;
                waiting.push_back(Seen::Ended { topic, end });
            }
            Event::Heartbeat(_) => waiting.push_back(Seen::Heartbeat),
            Event::Disconnect(end) => {
                note(end.cursor);
                waiting.push_back(Seen::Disconnect {
                    code: end.code,
                    advice: end.advice,
                    retry_after_ms: end.retry_after_ms,
                });
            }
        }
        Ok(true)
    }
}

/// Converts a required position.
pub fn position(given: Option<pb::Position>) -> Result<Position> {
    let given = given.context("no position")?;
    Ok(Position::new(given.epoch, given.offset))
}

/// Converts a `from` string to `Start.at`.
fn start_at(from: &str) -> Result<pb::start::At> {
    Ok(match from {
        "latest" => pb::start::At::Latest(true),
        "earliest" => pb::start::At::Earliest(true),
        other => match other.strip_prefix("last:") {
            Some(count) => pb::start::At::Last(count.parse()?),
            None => {
                let Position { epoch, offset } = other.parse()?;
                pb::start::At::After(pb::Position {
                    epoch: epoch.0,
                    offset: offset.0,
                })
            }
        },
    })
}

/// An enum value's name as the JSON transports spell it: `GAP_REASON_TRIMMED` is `trimmed`.
fn plain(value: impl Debug) -> String {
    let mut out = String::new();
    for c in format!("{value:?}").chars() {
        if c.is_ascii_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.push(c.to_ascii_lowercase());
    }
    out
}

fn attached(subscribed: &pb::Subscribed) -> Result<Attached> {
    Ok(Attached {
        topic: subscribed.topic.clone(),
        class: plain(subscribed.class()),
        answer: plain(subscribed.answer()),
        from: subscribed.from.map(|p| Position::new(p.epoch, p.offset)),
        head: position(subscribed.head)?,
    })
}

fn seen(item: pb::Item) -> Result<Seen> {
    Ok(match item.item.context("an item without a kind")? {
        pb::item::Item::Message(message) => Seen::Message(Message {
            end: Some(plain(message.end())).filter(|end| end != "unspecified"),
            set: Some(message.set).filter(|name| !name.is_empty()),
            unset: Some(message.unset).filter(|name| !name.is_empty()),
            topic: message.topic,
            position: position(message.position)?,
            time: millis(message.time.context("no time")?)?,
            event: Some(message.event).filter(|e| !e.is_empty()),
            content_type: message.content_type,
            payload: message.payload.to_vec(),
        }),
        pb::item::Item::Gap(gap) => {
            let by = plain(gap.by());
            Seen::Gap(Gap {
                reason: plain(gap.reason()),
                by: Some(by).filter(|b| b != "unspecified"),
                topic: gap.topic,
                from: position(gap.from)?,
                to: position(gap.to)?,
                missed: gap.missed,
            })
        }
    })
}
