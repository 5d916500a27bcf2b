//! Converts between publications and the messages of a topic, and encodes them for all subscribers.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::link::Run;
use fanfare_core::long_tag;
use fanfare_core::message::{
    Ack, BadField, Content, ContentType, Draft, EventName, Key, Message, Meta, Tags,
};
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Encoder;
use fanfare_protocol::json::{is_json, utf8};
use serde_json::Value;
use serde_json::value::RawValue;

use super::channel::Naming;
use super::codec::{Format, MAX_CONTENT, to_json};
use super::info;
use super::payload::Base64;
use super::reply::{ClientInfo, Notice, Publication, PushEvent, Reply};
use crate::encoded::{Encoded, gap_record};
use crate::problem::invalid;

/// Holds the details of the client that has published a message.
const INFO_TAG: &str = "centrifugo.info";
/// Marks a publication that is only for the clients that are subscribed when it is published.
const SKIP_HISTORY_TAG: &str = "centrifugo.skip_history";
/// The most that a push can hold, next to its channel, tags and sender.
const MAX_DATA: usize = 1_000 << 10;

/// Returns the content that a backend publishes.
pub(super) fn from_backend(
    data: Bytes,
    mut tags: BTreeMap<String, String>,
    skips_history: bool,
) -> Result<Content, Refusal> {
    if let Some(key) = tags.keys().find(|key| is_reserved(key)) {
        return Err(invalid(format!("the tag `{key:.64}` is reserved")));
    }
    if skips_history {
        tags.insert(SKIP_HISTORY_TAG.to_owned(), "true".to_owned());
    }
    content(data, Tags::new(tags).map_err(bad_field)?)
}

fn is_reserved(tag: &str) -> bool {
    tag.starts_with(INFO_TAG) || tag == SKIP_HISTORY_TAG
}

/// Returns true if neither `history` nor a recovery may return the message.
pub(super) fn skips_history(message: &Message) -> bool {
    let tags = &message.content.meta.tags;
    tags.iter().any(|(key, _)| key == SKIP_HISTORY_TAG)
}

/// Returns the content that a client publishes. The edge records the user, as the author.
pub(super) fn from_client(data: Bytes, mut sender: ClientInfo) -> Result<Content, Refusal> {
    sender.user.clear();
    let tags = Tags::new(long_tag::split(INFO_TAG, &info::store(sender)));
    let too_large = |_| invalid("a message has room for 4 KiB of the tokens' `info`: shorten it");
    content(data, tags.map_err(too_large)?)
}

fn content(payload: Bytes, tags: Tags) -> Result<Content, Refusal> {
    let size = payload.len();
    if size == 0 {
        return Err(invalid("`data` is required"));
    }
    if size > MAX_DATA {
        let why = format!(
            "Centrifugo's clients can receive at most {MAX_DATA} bytes of `data`, but this has {size}"
        );
        return Err(Refusal::new(Code::PayloadTooLarge, why));
    }
    let content_type = if is_json(&payload) {
        ContentType::JSON.parse().map_err(bad_field)?
    } else if serde_json::from_slice::<&RawValue>(&payload).is_ok() {
        return Err(invalid("`data` is nested too deeply"));
    } else {
        ContentType::default()
    };
    let meta = Arc::new(Meta {
        content_type,
        event: None,
        tags,
    });
    Ok(Content { payload, meta })
}

pub(super) fn bad_field(why: BadField) -> Refusal {
    invalid(why.to_string())
}

pub(super) fn draft(topic: TopicName, content: Content, key: Option<Key>) -> Draft {
    Draft {
        topic,
        content,
        key,
        key_age_ms: 0,
        ack: Ack::Committed,
        expect: None,
    }
}

/// Returns `None` for the notice of a deletion, which an application would take for its own data.
pub(super) fn of(message: &Message, format: Format) -> Option<Publication> {
    let Content { payload, meta } = &message.content;
    let event = meta.event.as_ref().map(EventName::as_str);
    if event == Some(EventName::DELETED) {
        return None;
    }
    let data = if format == Format::Protobuf || meta.content_type.is_json() {
        payload.clone()
    } else if meta.content_type.is_text()
        && let Some(text) = utf8(&meta.content_type, payload)
    {
        to_json(&text).into()
    } else {
        to_json(&Base64(payload.clone())).into()
    };
    let tags = meta.tags.iter().filter(|(key, _)| !is_reserved(key));
    let tags = tags.chain(event.map(|name| ("event", name)));
    let sender = long_tag::join(&meta.tags, INFO_TAG).and_then(|json| info::load(&json));
    Some(Publication {
        data,
        // A native publisher can set any tag, but not the author.
        info: sender.map(|sender| ClientInfo {
            user: meta.by().unwrap_or_default().to_owned(),
            ..sender
        }),
        offset: message.position.offset.0,
        tags: tags
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
    })
}

/// Everything on which the bytes of a push depend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Encoding {
    pub(super) format: Format,
    pub(super) naming: Naming,
}

/// The frames of consecutive messages.
#[derive(Clone)]
pub(super) struct Pushes {
    pub(super) frames: Encoded,
    /// The indexes of the messages that clients do not receive.
    pub(super) omitted: Vec<u32>,
}

impl Encoder for Encoding {
    type Output = Pushes;

    fn encode(self, topic: &TopicName, run: &Run) -> Pushes {
        self.pushes(topic, &run.messages)
    }
}

impl Encoding {
    pub(super) fn pushes(self, topic: &TopicName, messages: &[Arc<Message>]) -> Pushes {
        let (channel, mut omitted) = (self.naming.channel(topic), Vec::new());
        let frames = Encoded::new((0..).zip(messages), |out, (index, message)| {
            let Some(publication) = of(message, self.format) else {
                return omitted.push(index);
            };
            let start = out.len();
            self.format
                .put_frame(out, &Reply::push(&channel, PushEvent::Pub(publication)));
            // A client would drop the connection, and meet the same message when it recovers.
            if out.len() - start > MAX_CONTENT {
                out.truncate(start);
                self.format
                    .put_frame(out, &too_large(topic, &channel, message));
                omitted.push(index);
            }
        });
        Pushes { frames, omitted }
    }
}

fn too_large(topic: &TopicName, channel: &str, Message { position, .. }: &Message) -> Reply {
    let gap = Gap {
        missed: Some(1),
        ..Gap::new(GapReason::Conflated, position.before(), *position)
    };
    let mut record = gap_record(topic, channel, &gap);
    record["reason"] = "too_large".into();
    notice(&record)
}

/// Returns the push that the SDKs report as the client's `message` event.
pub(super) fn notice(record: &Value) -> Reply {
    Reply::push(
        "",
        PushEvent::Message(Notice {
            data: to_json(record).into(),
        }),
    )
}

#[cfg(test)]
mod tests;
