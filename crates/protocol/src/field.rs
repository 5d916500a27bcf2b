//! Parsers for the fields that can appear in a header, a query or JSON.

use std::fmt::Display;

use bytes::Bytes;
use fanfare_types::code::Code;
use fanfare_types::cursor::{BadCursor, Cursor};
use fanfare_types::message::{Ack, Key};
use fanfare_types::name::{BadTopicName, TopicName};
use fanfare_types::position::{Epoch, Position};
use fanfare_types::receipt::Refusal;

use crate::spelling::Spelled as _;

/// Reads a cursor. An empty one counts as absent.
pub(crate) fn read_cursor(text: &str, field: &str) -> Result<Option<Cursor>, Refusal> {
    if text.is_empty() {
        return Ok(None);
    }
    text.parse()
        .map(Some)
        .map_err(|why: BadCursor| Refusal::new(Code::BadCursor, why.to_string()).field(field))
}

/// Reads the name of a topic to subscribe to or poll.
pub(crate) fn reader_topic(text: &str) -> Result<TopicName, Refusal> {
    let invalid = |why: BadTopicName| Refusal::new(Code::InvalidTopic, why.explain(text));
    let topic = text.parse::<TopicName>();
    topic.map_err(|why| invalid(why).field("topic"))
}

/// Like [`reader_topic`], for a request that also accepts patterns.
pub(crate) fn subscribed_topic(text: &str) -> Result<TopicName, Refusal> {
    reader_topic(text).map_err(|mut refusal| {
        if fanfare_types::pattern::parse(text).is_ok() {
            refusal.detail = "patterns are not supported in `topic`: use `pattern` instead".into();
        }
        refusal
    })
}

/// Reads the name of a topic to publish to, which must not be a system topic.
pub(crate) fn publish_topic(text: &str) -> Result<TopicName, Refusal> {
    let topic = reader_topic(text)?;
    if topic.is_system() {
        let why = "topics that begin with `$` are reserved for the system";
        return Err(Refusal::new(Code::InvalidTopic, why).field("topic"));
    }
    Ok(topic)
}

/// Reads an idempotency key from a text protocol, which allows only printable ASCII.
pub(crate) fn text_key(raw: &[u8], field: &str) -> Result<Key, Refusal> {
    if !raw.iter().all(u8::is_ascii_graphic) {
        return Err(refused(
            field,
            "a key must be printable ASCII without spaces",
        ));
    }
    Key::new(Bytes::copy_from_slice(raw)).map_err(|why| refused(field, why))
}

/// Reads `ack`.
pub(crate) fn read_ack(text: &str) -> Result<Ack, Refusal> {
    Ack::spelled(text).ok_or_else(|| refused("ack", "must be `committed` or `none`"))
}

/// Reads `expect`, which is a position or `0-0`. The latter is valid nowhere else.
pub(crate) fn read_expectation(text: &str) -> Result<Position, Refusal> {
    let position: Position = text.parse().map_err(|why| refused("expect", why))?;
    if position.epoch == Epoch(0) && position != Position::NONE {
        return Err(refused("expect", "epochs begin at 1"));
    }
    Ok(position)
}

/// Reads `expect_value`. `OptionTexts` validates it.
pub(crate) fn read_expected_value(text: &str) -> Result<Position, Refusal> {
    text.parse::<Position>()
        .map_err(|why| refused("expect_value", why))
}

/// Returns an `invalid_argument` refusal for a field.
pub(crate) fn refused(field: &str, why: impl Display) -> Refusal {
    Refusal::new(Code::InvalidArgument, why.to_string()).field(field)
}

/// Truncates a name from a client, so that the size of an error response is bounded.
pub(crate) fn clip(name: &str) -> String {
    name.chars().take(64).collect()
}
