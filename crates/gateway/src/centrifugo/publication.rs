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
use percent_encoding::percent_decode_str;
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
/// Begins the stored form of a key that no native tag could have, such as `eventType`.
const ESCAPED_TAG: &str = "centrifugo.tag.";
const MAX_TAG_KEY: usize = 64;
/// The most that a push can hold, next to its channel, tags and sender.
const MAX_DATA: usize = 1_000 << 10;

/// Returns the content that a backend publishes.
pub(super) fn from_backend(
    data: Bytes,
    tags: BTreeMap<String, String>,
    skips_history: bool,
) -> Result<Content, Refusal> {
    let tags = stored_tags(tags, skips_history)?;
    content(data, Tags::new(tags).map_err(bad_field)?)
}

fn stored_tags(
    tags: BTreeMap<String, String>,
    skips_history: bool,
) -> Result<Vec<(String, String)>, Refusal> {
    let mut stored = Vec::new();
    for (key, value) in tags {
        if is_reserved(&key) {
            return Err(invalid(format!("the tag `{key:.64}` is reserved")));
        }
        let escaped = escape_key(&key);
        if escaped.len() > MAX_TAG_KEY {
            return Err(invalid(format!(
                "the key of the tag `{key:.64}` is too long"
            )));
        }
        stored.push((escaped, value));
    }
    if skips_history {
        stored.push((SKIP_HISTORY_TAG.to_owned(), "true".to_owned()));
    }
    Ok(stored)
}

/// Percent-encodes a key if necessary, with `_` in place of `%`.
fn escape_key(key: &str) -> String {
    let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-');
    if key.bytes().all(|byte| is_plain(byte) || byte == b'_') && !key.starts_with(ESCAPED_TAG) {
        return key.to_owned();
    }
    let mut escaped = ESCAPED_TAG.to_owned();
    for byte in key.bytes().take(MAX_TAG_KEY) {
        if is_plain(byte) {
            escaped.push(byte.into());
        } else {
            escaped.push_str(&format!("_{byte:02x}"));
        }
    }
    escaped
}

fn unescape_key(key: &str) -> String {
    let Some(escaped) = key.strip_prefix(ESCAPED_TAG) else {
        return key.to_owned();
    };
    let encoded = escaped.replace('_', "%");
    percent_decode_str(&encoded)
        .decode_utf8_lossy()
        .into_owned()
}

fn is_reserved(tag: &str) -> bool {
    tag.starts_with(INFO_TAG) || tag == SKIP_HISTORY_TAG
}

/// Returns true if neither `history` nor a recovery may return the message.
pub(super) fn skips_history(message: &Message) -> bool {
    let tags = &message.content.meta.tags;
    tags.iter().any(|(key, _)| key == SKIP_HISTORY_TAG)
}

/// Returns the content that a client publishes.
pub(super) fn from_client(data: Bytes, sender: ClientInfo) -> Result<Content, Refusal> {
    let too_large = |_| invalid("a message has room for 4 KiB of the tokens' `info`: shorten it");
    content(data, Tags::new(sender_tags(sender)).map_err(too_large)?)
}

/// Like [`from_client`], with what the publish proxy has added.
pub(super) fn from_proxy(
    data: Bytes,
    sender: ClientInfo,
    tags: BTreeMap<String, String>,
    skips_history: bool,
) -> Result<Content, Refusal> {
    let mut tags = stored_tags(tags, skips_history)?;
    tags.extend(sender_tags(sender));
    content(data, Tags::new(tags).map_err(bad_field)?)
}

/// The user is left out, because the edge records it as the author.
fn sender_tags(mut sender: ClientInfo) -> Vec<(String, String)> {
    sender.user.clear();
    long_tag::split(INFO_TAG, &info::store(sender))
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
            .map(|(key, value)| (unescape_key(key), value.to_owned()))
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
