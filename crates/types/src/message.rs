//! Drafts, which publishers send, and messages, which have a position and are delivered to
//! subscribers.

mod hash;
mod key;
mod options;

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;

use crate::fence::Fence;
use crate::name::{TopicName, text};
use crate::position::Position;
pub use key::Key;
pub use options::{Action, BadOption, DraftOptions, OptionTexts};

/// A payload and its metadata, which is everything that an idempotency key covers (C11). Clones
/// share the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    pub payload: Bytes,
    pub meta: Arc<Meta>,
}

/// The metadata of a payload. Messages of one publisher often have equal metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    pub content_type: ContentType,
    pub event: Option<EventName>,
    pub tags: Tags,
}

impl Meta {
    /// Returns the author: the subject of the publisher's token, or the one that the publish named.
    /// Otherwise it is `None` for API keys and anonymous publishers.
    pub fn by(&self) -> Option<&str> {
        self.tags.by.as_deref()
    }

    /// Returns true if both are equal, also in what `==` ignores.
    #[doc(hidden)]
    pub fn is_same(&self, other: &Self) -> bool {
        self == other && self.by() == other.by() && self.tags.options == other.tags.options
    }

    /// Returns the same metadata with another author.
    #[must_use]
    pub fn signed(self, by: Option<Arc<str>>) -> Self {
        let tags = Tags { by, ..self.tags };
        Self { tags, ..self }
    }
}

impl Content {
    /// Creates a JSON message with one of the events that only the system publishes.
    #[doc(hidden)]
    pub fn system(event: &'static str, json: String) -> Self {
        let meta = Arc::new(Meta {
            content_type: ContentType::json(),
            event: Some(EventName(event.into())),
            ..Meta::default()
        });
        let payload = json.into();
        Self { payload, meta }
    }

    /// Sets the author.
    pub fn sign(&mut self, by: Option<Arc<str>>) {
        if self.meta.tags.by != by {
            Arc::make_mut(&mut self.meta).tags.by = by;
        }
    }

    /// Returns the bytes that this counts against a budget: payload, metadata and a fixed overhead.
    pub fn cost(&self) -> u64 {
        const OVERHEAD: usize = 128;
        let event = self.meta.event.as_ref().map_or(0, |e| e.as_str().len());
        let tags: usize = self
            .meta
            .tags
            .iter()
            .map(|(k, v)| k.len() + v.len() + 16)
            .sum();
        let by = self.meta.by().map_or(0, str::len);
        let bytes = self.payload.len() + self.meta.content_type.as_str().len() + event + tags + by;
        (bytes + OVERHEAD) as u64
    }
}

text! { ContentType EventName }

/// A media type of at most 128 printable bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ContentType(Arc<str>);

impl ContentType {
    /// Maximum length of a media type, in bytes.
    pub const MAX_LEN: usize = 128;
    /// The default type of text.
    pub const TEXT: &'static str = "text/plain; charset=utf-8";
    /// The default type of JSON.
    pub const JSON: &'static str = "application/json";
    /// The default type of binary data.
    pub const BYTES: &'static str = "application/octet-stream";

    /// Returns [`Self::JSON`] as a content type.
    #[doc(hidden)]
    pub fn json() -> Self {
        Self(Self::JSON.into())
    }

    /// Returns the type without parameters, in its original case.
    pub fn essence(&self) -> &str {
        self.0.split(';').next().unwrap_or("").trim()
    }

    /// Returns true for `application/json` and `…+json`.
    pub fn is_json(&self) -> bool {
        let essence = self.essence();
        let suffix = essence
            .len()
            .checked_sub(5)
            .and_then(|at| essence.get(at..));
        essence.eq_ignore_ascii_case(Self::JSON)
            || suffix.is_some_and(|s| s.eq_ignore_ascii_case("+json"))
    }

    /// Returns true for `text/…`.
    pub fn is_text(&self) -> bool {
        self.essence()
            .get(..5)
            .is_some_and(|head| head.eq_ignore_ascii_case("text/"))
    }
}

impl Default for ContentType {
    fn default() -> Self {
        Self(Self::BYTES.into())
    }
}

impl FromStr for ContentType {
    type Err = BadField;

    fn from_str(raw: &str) -> Result<Self, BadField> {
        let slash = raw.find('/').is_some_and(|at| at > 0);
        let printable = raw.bytes().all(|b| b.is_ascii_graphic() || b == b' ');
        if raw.len() > Self::MAX_LEN || !slash || !printable {
            return Err(BadField::ContentType);
        }
        Ok(Self(raw.into()))
    }
}

/// The event name of a message: 1–64 printable ASCII bytes. It must not start with `$` or be
/// `open`, `error` or `message`, which EventSource uses itself.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventName(Arc<str>);

impl EventName {
    /// The events of a member list and of a change to it. Clients cannot publish them.
    pub const MEMBERS: &'static str = "$members";
    pub const CHANGE: &'static str = "$change";
    /// The event that announces the deletion of a message.
    pub const DELETED: &'static str = "$deleted";
    /// The presence events that hooks receive.
    pub const OCCUPIED: &'static str = "$occupied";
    pub const VACATED: &'static str = "$vacated";
    pub const JOINED: &'static str = "$joined";
    pub const LEFT: &'static str = "$left";

    /// Parses the event of a delivered message, which may be a system event, also one of a newer
    /// release. Drafts use `parse`.
    pub fn of_message(raw: &str) -> Result<Self, BadField> {
        if raw.starts_with('$') && Self::is_well_formed(raw) {
            return Ok(Self(raw.into()));
        }
        raw.parse()
    }

    fn is_well_formed(raw: &str) -> bool {
        (1..=64).contains(&raw.len()) && raw.bytes().all(|b| b.is_ascii_graphic())
    }

    #[doc(hidden)]
    pub fn members() -> Self {
        Self(Self::MEMBERS.into())
    }

    #[doc(hidden)]
    pub fn change() -> Self {
        Self(Self::CHANGE.into())
    }
}

impl FromStr for EventName {
    type Err = BadField;

    fn from_str(raw: &str) -> Result<Self, BadField> {
        let taken = raw.starts_with('$') || matches!(raw, "open" | "error" | "message");
        if Self::is_well_formed(raw) && !taken {
            Ok(Self(raw.into()))
        } else {
            Err(BadField::Event)
        }
    }
}

/// At most 16 tags with unique keys, sorted by key.
#[derive(Clone, Debug, Default, Eq)]
pub struct Tags {
    rows: Box<[(Box<str>, Box<str>)]>,
    /// The author; see [`Meta::by`]. It is not a tag, but adding a field to `Meta` would break
    /// programs that construct one.
    by: Option<Arc<str>>,
    /// They are here for the same reason, and `None` if none is set.
    options: Option<Box<DraftOptions>>,
}

/// Equality ignores the author and `expect_value`, so that a received message equals the one that was
/// sent.
impl PartialEq for Tags {
    fn eq(&self, other: &Self) -> bool {
        self.rows == other.rows && self.options().action == other.options().action
    }
}

impl Tags {
    /// Maximum number of tags on a message.
    pub const MAX: usize = 16;
    /// Maximum length of a value, in bytes.
    #[doc(hidden)]
    pub const MAX_VALUE: usize = 256;

    /// Validates and sorts the tags.
    pub fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Result<Self, BadField> {
        let key_char = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"_.-".contains(&b);
        let mut rows: Vec<(Box<str>, Box<str>)> = Vec::new();
        for (key, value) in pairs {
            if !(1..=64).contains(&key.len()) || !key.bytes().all(key_char) {
                return Err(BadField::TagKey);
            }
            if value.len() > Self::MAX_VALUE {
                return Err(BadField::TagValue);
            }
            rows.push((key.into(), value.into()));
        }
        rows.sort();
        if rows.len() > Self::MAX {
            return Err(BadField::TagCount);
        }
        if rows.windows(2).any(|two| two[0].0 == two[1].0) {
            return Err(BadField::TagTwice);
        }
        let rows = rows.into();
        Ok(Self {
            rows,
            by: None,
            options: None,
        })
    }

    /// Iterates over the tags in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.rows.iter().map(|(key, value)| (&**key, &**value))
    }

    /// Returns the value of a tag.
    pub fn get(&self, key: &str) -> Option<&str> {
        let found = self.iter().find(|(have, _)| *have == key);
        found.map(|(_, value)| value)
    }

    /// Returns true if there are no tags.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the number of tags.
    pub fn len(&self) -> usize {
        self.rows.len()
    }
}

/// When a publish is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Ack {
    /// Once the message is stored as its topic's class promises (C5).
    #[default]
    Committed,
    /// Once the edge has accepted it. The ack has no position and guarantees nothing.
    None,
}

/// A message to be published, which has no position yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    pub topic: TopicName,
    pub content: Content,
    pub key: Option<Key>,
    /// Milliseconds since the key was first sent, according to the publisher, or 0 without a key.
    pub key_age_ms: u64,
    pub ack: Ack,
    /// Publish only if this is the head. [`Position::NONE`] requires a topic without messages.
    pub expect: Option<Position>,
}

impl Draft {
    /// Creates a draft without event, tags or key, to be acknowledged once it is committed.
    pub fn new(topic: TopicName, content_type: ContentType, payload: impl Into<Bytes>) -> Self {
        let meta = Meta {
            content_type,
            ..Meta::default()
        };
        Self {
            topic,
            content: Content {
                payload: payload.into(),
                meta: Arc::new(meta),
            },
            key: None,
            key_age_ms: 0,
            ack: Ack::Committed,
            expect: None,
        }
    }

    /// Returns the arguments of [`Key::of_outbox`], if the draft is a row of the outbox.
    #[doc(hidden)]
    pub fn outbox_row(&self) -> Option<([u8; 16], Fence)> {
        self.key.as_ref()?.outbox_row()
    }

    /// Returns false if the draft expects a different head.
    #[doc(hidden)]
    pub fn is_expected_at(&self, head: Position) -> bool {
        let empty = head.offset.0 == 0;
        self.expect
            .is_none_or(|expect| expect == head || (expect == Position::NONE && empty))
    }

    /// Normalizes an expected offset of 0 to [`Position::NONE`]. Such a head means an empty topic,
    /// whose epoch may have changed by the time the draft arrives.
    #[doc(hidden)]
    pub fn normalize_expectation(&mut self) {
        let empty = |expect: &Position| expect.offset.0 == 0;
        if self.expect.as_ref().is_some_and(empty) {
            self.expect = Some(Position::NONE);
        }
    }

    /// Returns the bytes that the draft counts against a budget while it is in flight.
    pub fn cost(&self) -> u64 {
        let key = self.key.as_ref().map_or(0, |k| k.as_bytes().len());
        self.content.cost() + (self.topic.as_str().len() + key) as u64
    }

    /// Copies the payload and key into their own allocations. Bytes read from a connection are a
    /// slice of the read buffer, and would keep all of it alive for as long as the message is
    /// retained.
    pub fn detached(mut self) -> Self {
        self.content.payload = Bytes::copy_from_slice(&self.content.payload);
        self.key = self.key.map(Key::detached);
        self
    }
}

/// A published message. It is immutable and shared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub position: Position,
    /// The wall clock of the leader that proposed it, in Unix milliseconds. For display only.
    pub wall_ms: u64,
    pub content: Content,
}

/// An invalid field of a draft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadField {
    #[error("a content type must be TYPE/SUBTYPE, with at most 128 printable ASCII characters")]
    ContentType,
    #[error(
        "an event name must have 1 to 64 printable ASCII characters, must not begin with `$`, and must not be \
         `open`, `error` or `message`"
    )]
    Event,
    #[error("a tag's key must have 1 to 64 characters of a-z, 0-9, `_`, `.`, `-`")]
    TagKey,
    #[error("a tag's value can have at most 256 bytes")]
    TagValue,
    #[error("a message can have at most 16 tags")]
    TagCount,
    #[error("a tag's key must not be repeated")]
    TagTwice,
    #[error("an idempotency key must have 1 to 128 bytes")]
    Key,
}

#[cfg(test)]
mod tests;
