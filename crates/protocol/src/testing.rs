//! Fixtures for this crate's tests.

use fanfare_types::code::Code;
use fanfare_types::gap::{Gap, TrimmedBy};
use fanfare_types::message::{ContentType, Draft, Message};
use fanfare_types::position::Position;
use fanfare_types::receipt::Refusal;
pub(crate) use fanfare_types::testing::topic;

/// 2026-03-01T10:15:30.123Z, the time of the protocol's examples.
pub(crate) const NOON_MS: u64 = 1_772_360_130_123;

/// Returns the bytes that `write` produces.
pub(crate) fn written(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out);
    out
}

/// Returns the text that `write` produces.
pub(crate) fn shown(write: impl FnOnce(&mut Vec<u8>)) -> String {
    String::from_utf8(written(write)).unwrap()
}

/// Returns the code of a refusal and the field that it names.
pub(crate) fn blame(refusal: &Refusal) -> (Code, Option<&str>) {
    (refusal.code, refusal.field.as_deref())
}

/// Returns the gap of the protocol's examples.
pub(crate) fn trimmed() -> Gap {
    let (from, to) = (Position::new(7, 42), Position::new(7, 100));
    fanfare_types::testing::trimmed(TrimmedBy::Age, from, to)
}

pub(crate) fn message(position: Position, content_type: &str, payload: &[u8]) -> Message {
    let draft = Draft::new(
        topic("news"),
        content_type.parse().unwrap(),
        payload.to_vec(),
    );
    Message {
        position,
        wall_ms: NOON_MS,
        content: draft.content,
    }
}

pub(crate) fn text_message(position: Position, text: &str) -> Message {
    message(position, ContentType::TEXT, text.as_bytes())
}
