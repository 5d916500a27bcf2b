//! Fixtures for this crate's tests.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Gap, TrimmedBy};
use fanfare_core::message::{Content, Message, Meta, Tags};
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
pub(crate) use fanfare_core::testing::topic;

/// 2026-03-01T10:15:30.123Z, the time of the protocol's examples.
pub(crate) const NOON_MS: u64 = 1_772_360_130_123;

/// Returns the text that `write` produces.
pub(crate) fn shown(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    write(&mut out);
    String::from_utf8(out).unwrap()
}

/// Returns the code of a refusal and the field that it names.
pub(crate) fn blame(refusal: &Refusal) -> (Code, Option<&str>) {
    (refusal.code, refusal.field.as_deref())
}

/// Returns the gap of the protocol's examples.
pub(crate) fn trimmed() -> Gap {
    let (from, to) = (Position::new(7, 42), Position::new(7, 100));
    fanfare_core::testing::trimmed(TrimmedBy::Age, from, to)
}

pub(crate) fn message(
    position: Position,
    content_type: &str,
    payload: &[u8],
    event: Option<&str>,
    tags: &[(&str, &str)],
) -> Message {
    let pairs = tags.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    Message {
        position,
        wall_ms: NOON_MS,
        content: Content {
            payload: Bytes::copy_from_slice(payload),
            meta: Arc::new(Meta {
                content_type: content_type.parse().unwrap(),
                event: event.map(|e| e.parse().unwrap()),
                tags: Tags::new(pairs).unwrap(),
            }),
        },
    }
}

pub(crate) fn text_message(position: Position, text: &str) -> Message {
    message(
        position,
        "text/plain; charset=utf-8",
        text.as_bytes(),
        None,
        &[],
    )
}

/// The cursor of one topic.
pub(crate) fn cursor(name: &str, position: Position) -> Cursor {
    let mut cursor = Cursor::default();
    cursor.set(topic(name).hash64(), position);
    cursor
}
