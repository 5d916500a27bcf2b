//! Conversions for public drafts, receipts, messages, gaps and items (protocol section 9).

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_types::code::Code;
use fanfare_types::end::EndReason;
use fanfare_types::gap::{Gap, GapReason};
use fanfare_types::message::{
    Ack, Action, BadField, BadOption, Content, ContentType, Draft, EventName, Key, Message, Meta,
    OptionTexts, Tags,
};
use fanfare_types::name::{TopicName, ValueName};
use fanfare_types::position::{Epoch, Offset, Position};
use fanfare_types::receipt::Receipt;

use super::time::time_to_pb;
use super::wire::{Wire, wire};
use super::{Malformed, required, topic};
use crate::pb::v1 as pb;

/// Decodes a position that must belong to a stream, so epoch 0 is rejected.
pub(crate) fn stream_position(
    raw: pb::Position,
    field: &'static str,
) -> Result<Position, Malformed> {
    if raw.epoch == 0 {
        return Err(Malformed::new(field, "epochs begin at 1"));
    }
    Ok(raw.into())
}

/// Decodes a draft and checks it against the protocol's limits. `payload_limit` returns the limit
/// for a topic and the size of a payload, in bytes.
pub(crate) fn draft(
    raw: pb::Draft,
    payload_limit: impl FnOnce(&TopicName, u64) -> u64,
) -> Result<Draft, Malformed> {
    let name = topic(&raw.topic, "topic")?;
    let limit = payload_limit(&name, raw.payload.len() as u64);
    next_draft(name, raw, limit, &mut None)
}

/// Like [`draft`], for a draft of a stream whose topic is already parsed. It shares the metadata of
/// the previous draft, `last`, if that is equal.
pub(crate) fn next_draft(
    name: TopicName,
    raw: pb::Draft,
    payload_limit: u64,
    last: &mut Option<Arc<Meta>>,
) -> Result<Draft, Malformed> {
    let pb::Draft {
        topic: _,
        payload,
        content_type,
        event,
        tags,
        key,
        ack,
        expect,
        key_age_ms,
        end,
        set,
        unset,
        expect_value,
        author,
    } = raw;
    if payload.len() as u64 > payload_limit {
        let detail = format!("a payload can have at most {payload_limit} bytes");
        return Err(Malformed::new("payload", detail).code(Code::PayloadTooLarge));
    }
    let ack = Option::<Ack>::from_field(ack, "ack")?.unwrap_or(Ack::Committed);
    let key = match key.is_empty() {
        true => None,
        false => Some(Key::new(key).map_err(|bad| Malformed::new("key", bad.to_string()))?),
    };
    if key.is_none() && key_age_ms > 0 {
        return Err(Malformed::new("key_age_ms", "only with a key"));
    }
    let expect = match expect.map(Position::from) {
        Some(Position {
            epoch: Epoch(0),
            offset,
        }) if offset > Offset(0) => {
            return Err(Malformed::new(
                "expect",
                "epochs begin at 1; use 0-0 for a topic without messages",
            ));
        }
        expect => expect,
    };
    let texts = OptionTexts {
        end: Option::<EndReason>::from_field(end, "end")?.map(EndReason::as_str),
        set: non_empty(&set),
        unset: non_empty(&unset),
        expect_value: expect_value.map(Position::from),
        author: non_empty(&author),
    };
    let options = texts.parse();
    let options = options.map_err(|BadOption { field, why }| Malformed::new(field, why))?;
    let meta = match last.take() {
        Some(known) if is_equal(&known, &content_type, &event, &tags) => known,
        Some(_) | None => Arc::new(meta(&content_type, &event, str::parse, tags)?),
    };
    let content = Content {
        payload,
        meta: Arc::clone(last.insert(meta)),
    };
    let mut draft = Draft {
        topic: name,
        content,
        key,
        key_age_ms,
        ack,
        expect,
    };
    draft.set_options(options);
    Ok(draft)
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Decodes a reason that a node has sent. One from a newer release counts as a failure.
pub(crate) fn received_end(raw: i32) -> Option<EndReason> {
    Wire::from_wire(raw).unwrap_or(Some(EndReason::Failed))
}

/// Decodes the action of a message.
pub(crate) fn action(
    end: Option<EndReason>,
    set: String,
    unset: String,
) -> Result<Option<Action>, Malformed> {
    let set = Option::<ValueName>::from_field(set, "set")?.map(Action::Set);
    let unset = Option::<ValueName>::from_field(unset, "unset")?.map(Action::Unset);
    Ok(end.map(Action::End).or(set).or(unset))
}

/// Compares texts that are usually empty. `==` would pass an empty string's dangling pointer to
/// `memcmp`, whose masked vector load is very slow at an unmapped address.
pub(crate) fn is_same_text(one: &str, other: &str) -> bool {
    one.len() == other.len() && (one.is_empty() || one == other)
}

/// Returns true if the fields would decode to `known`.
fn is_equal(
    known: &Meta,
    content_type: &str,
    event: &str,
    tags: &BTreeMap<String, String>,
) -> bool {
    let content_type = match content_type {
        "" => ContentType::BYTES,
        named => named,
    };
    let tags = tags.iter().map(|(key, value)| (&**key, &**value));
    known.content_type.as_str() == content_type
        && is_same_text(known.event.as_ref().map_or("", EventName::as_str), event)
        && known.tags.iter().eq(tags)
}

fn meta(
    content_type: &str,
    event: &str,
    read_event: fn(&str) -> Result<EventName, BadField>,
    tags: BTreeMap<String, String>,
) -> Result<Meta, Malformed> {
    let bad = |field| move |bad: BadField| Malformed::new(field, bad.to_string());
    let content_type = match content_type {
        "" => ContentType::default(),
        named => named.parse().map_err(bad("content_type"))?,
    };
    let event = match event {
        "" => None,
        named => Some(read_event(named).map_err(bad("event"))?),
    };
    let tags = Tags::new(tags).map_err(bad("tags"))?;
    Ok(Meta {
        content_type,
        event,
        tags,
    })
}

impl From<Draft> for pb::Draft {
    fn from(draft: Draft) -> Self {
        let expect_value = draft.options().expect_value;
        let author = draft.options().author.as_deref().unwrap_or("").to_owned();
        let Draft {
            topic,
            content,
            key,
            key_age_ms,
            ack,
            expect,
        } = draft;
        let Content { payload, meta } = content;
        let Meta {
            content_type,
            event,
            tags,
        } = &*meta;
        Self {
            topic: topic.as_str().to_owned(),
            payload,
            content_type: content_type.as_str().to_owned(),
            event: event.as_ref().map_or("", |e| e.as_str()).to_owned(),
            tags: tag_map(tags),
            key: key.map(|key| key.as_bytes().clone()).unwrap_or_default(),
            ack: Some(ack).to_wire(),
            expect: expect.map(Into::into),
            key_age_ms,
            end: meta.end().to_wire(),
            set: meta.set().cloned().to_wire(),
            unset: meta.unset().cloned().to_wire(),
            expect_value: expect_value.map(Into::into),
            author,
        }
    }
}

fn tag_map(tags: &Tags) -> BTreeMap<String, String> {
    tags.iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

wire! {
    Receipt as { topic, position, class, reached, duplicate, dedup_remaining_ms: dedup, end_after_ms }
        = pb::Receipt { topic, position in InStream, class in Specified, reached in Specified, duplicate, dedup, end_after_ms }
    u64 as remaining_ms = pb::Dedup { remaining_ms }
}

/// The wire form of an optional position that must belong to a stream.
struct InStream(Option<pb::Position>);

impl Wire<InStream> for Option<Position> {
    fn to_wire(&self) -> InStream {
        InStream(self.map(Into::into))
    }

    fn from_wire(InStream(raw): InStream) -> Result<Self, Malformed> {
        raw.map(|raw| stream_position(raw, "")).transpose()
    }
}

/// The wire form of a public enum that must not be `UNSPECIFIED`.
struct Specified(i32);

impl<T: Copy> Wire<Specified> for T
where
    Option<T>: Wire<i32>,
{
    fn to_wire(&self) -> Specified {
        Specified(Some(*self).to_wire())
    }

    fn from_wire(Specified(raw): Specified) -> Result<Self, Malformed> {
        required(Wire::from_wire(raw)?, "")
    }
}

/// Converts a message of `topic`.
pub(crate) fn message_to_pb(topic: &TopicName, message: &Message) -> pb::Message {
    let Message {
        position,
        wall_ms,
        content: Content { payload, meta },
    } = message;
    let Meta {
        content_type,
        event,
        tags,
    } = &**meta;
    pb::Message {
        topic: topic.as_str().to_owned(),
        position: Some((*position).into()),
        time: Some(time_to_pb(*wall_ms)),
        event: event.as_ref().map_or("", |e| e.as_str()).to_owned(),
        tags: tag_map(tags),
        content_type: content_type.as_str().to_owned(),
        payload: payload.clone(),
        by: meta.by().unwrap_or_default().to_owned(),
        end: meta.end().to_wire(),
        set: meta.set().cloned().to_wire(),
        unset: meta.unset().cloned().to_wire(),
    }
}

/// Decodes a message and its topic.
pub(crate) fn message_from_pb(raw: pb::Message) -> Result<(TopicName, Message), Malformed> {
    let pb::Message {
        topic: name,
        position,
        time,
        event,
        tags,
        content_type,
        payload,
        by,
        end,
        set,
        unset,
    } = raw;
    let position = stream_position(required(position, "position")?, "position")?;
    let prost_types::Timestamp { seconds, nanos } = time.unwrap_or_default();
    let bad_time = |_| Malformed::new("time", "out of range");
    let seconds = u64::try_from(seconds).map_err(bad_time)?;
    let nanos = u64::try_from(nanos).map_err(bad_time)?;
    let content = Content {
        payload,
        meta: Arc::new(
            meta(&content_type, &event, EventName::of_message, tags)?
                .with_action(action(received_end(end), set, unset)?)
                .signed((!by.is_empty()).then(|| by.into())),
        ),
    };
    let wall_ms = seconds
        .saturating_mul(1000)
        .saturating_add(nanos / 1_000_000);
    Ok((
        topic(&name, "topic")?,
        Message {
            position,
            wall_ms,
            content,
        },
    ))
}

/// Converts a gap of `topic`.
pub(crate) fn gap_to_pb(topic: &TopicName, gap: &Gap) -> pb::Gap {
    let Gap {
        reason,
        from,
        to,
        missed,
    } = *gap;
    let (reason, by) = match reason {
        GapReason::DataLoss => (pb::GapReason::DataLoss, None),
        GapReason::EpochChanged => (pb::GapReason::EpochChanged, None),
        GapReason::PositionAhead => (pb::GapReason::PositionAhead, None),
        GapReason::Trimmed(by) => (pb::GapReason::Trimmed, by),
        GapReason::Conflated => (pb::GapReason::Conflated, None),
        GapReason::Deleted => (pb::GapReason::Deleted, None),
    };
    pb::Gap {
        topic: topic.as_str().to_owned(),
        reason: reason.into(),
        by: by.to_wire(),
        from: Some(from.into()),
        to: Some(to.into()),
        missed,
        pattern: String::new(),
    }
}

#[cfg(test)]
mod tests;
