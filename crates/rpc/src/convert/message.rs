//! Conversions for public drafts, receipts, messages, gaps and items (protocol section 9).

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::message::{
    Ack, BadField, Content, ContentType, Draft, EventName, Key, Message, Meta, Tags,
};
use fanfare_core::name::TopicName;
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::receipt::Receipt;

use super::wire::Wire;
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

/// Decodes a draft and checks it against the protocol's limits. `payload_limit` is in bytes.
pub(crate) fn draft(raw: pb::Draft, payload_limit: u64) -> Result<Draft, Malformed> {
    let pb::Draft {
        topic: name,
        payload,
        content_type,
        event,
        tags,
        key,
        ack,
        expect,
        key_age_ms,
    } = raw;
    let name = topic(&name, "topic")?;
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
    let meta = meta(&content_type, &event, str::parse, tags)?;
    let content = Content {
        payload,
        meta: Arc::new(meta),
    };
    Ok(Draft {
        topic: name,
        content,
        key,
        key_age_ms,
        ack,
        expect,
    })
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
    fn from(
        Draft {
            topic,
            content,
            key,
            key_age_ms,
            ack,
            expect,
        }: Draft,
    ) -> Self {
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
        }
    }
}

fn tag_map(tags: &Tags) -> BTreeMap<String, String> {
    tags.iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

impl From<Receipt> for pb::Receipt {
    fn from(receipt: Receipt) -> Self {
        let Receipt {
            topic,
            position,
            class,
            reached,
            duplicate,
            dedup_remaining_ms,
        } = receipt;
        Self {
            topic: topic.as_str().to_owned(),
            position: position.map(Into::into),
            class: Some(class).to_wire(),
            reached: Some(reached).to_wire(),
            duplicate,
            dedup: dedup_remaining_ms.map(|remaining_ms| pb::Dedup { remaining_ms }),
        }
    }
}

impl TryFrom<pb::Receipt> for Receipt {
    type Error = Malformed;

    fn try_from(receipt: pb::Receipt) -> Result<Self, Malformed> {
        let pb::Receipt {
            topic: name,
            position,
            class: of,
            reached,
            duplicate,
            dedup,
        } = receipt;
        Ok(Self {
            topic: topic(&name, "topic")?,
            position: position
                .map(|p| stream_position(p, "position"))
                .transpose()?,
            class: required(Wire::from_field(of, "class")?, "class")?,
            reached: required(Wire::from_field(reached, "reached")?, "reached")?,
            duplicate,
            dedup_remaining_ms: dedup.map(|pb::Dedup { remaining_ms }| remaining_ms),
        })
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
        time: Some(prost_types::Timestamp {
            seconds: i64::try_from(wall_ms / 1000).unwrap_or(i64::MAX),
            nanos: (wall_ms % 1000) as i32 * 1_000_000,
        }),
        event: event.as_ref().map_or("", |e| e.as_str()).to_owned(),
        tags: tag_map(tags),
        content_type: content_type.as_str().to_owned(),
        payload: payload.clone(),
        by: meta.by().unwrap_or_default().to_owned(),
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
    let by = match reason {
        GapReason::Trimmed(by) => Some(by),
        GapReason::DataLoss
        | GapReason::EpochChanged
        | GapReason::PositionAhead
        | GapReason::Conflated => None,
    };
    let reason = match reason {
        GapReason::DataLoss => pb::GapReason::DataLoss,
        GapReason::EpochChanged => pb::GapReason::EpochChanged,
        GapReason::PositionAhead => pb::GapReason::PositionAhead,
        GapReason::Trimmed(_) => pb::GapReason::Trimmed,
        GapReason::Conflated => pb::GapReason::Conflated,
    };
    pb::Gap {
        topic: topic.as_str().to_owned(),
        reason: reason.into(),
        by: by.to_wire(),
        from: Some(from.into()),
        to: Some(to.into()),
        missed,
    }
}

#[cfg(test)]
mod tests;
