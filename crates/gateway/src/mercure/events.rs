//! Encodes the events of a stream.

use fanfare_core::link::Run;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_edge::Encoder;
use fanfare_protocol::sse;
use serde_json::Value;

use super::update::Update;
use crate::encoded::Encoded;
use crate::stream::put_piece;

/// Returns the id that the hub gives to a position.
pub(super) fn id_of(at: Position) -> String {
    format!("#{at}")
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Format {
    pub(super) chunked: bool,
    pub(super) cursor_events: bool,
}

impl Encoder for Format {
    type Output = Encoded;

    fn encode(self, _: &TopicName, run: &Run) -> Encoded {
        Encoded::new(&run.messages, |out, message| {
            let Some(update) = Update::decode(&message.content) else {
                return;
            };
            put_piece(out, self.chunked, |out| {
                put_update(out, &update, message.position);
                if self.cursor_events && update.id.is_some() {
                    put_cursor(out, message.position);
                }
            });
        })
    }
}

pub(super) fn put_update(out: &mut Vec<u8>, update: &Update<'_>, at: Position) {
    if let Some(retry) = &update.retry {
        out.extend_from_slice(format!("retry: {retry}\n").as_bytes());
    }
    let id = update.id.clone().unwrap_or_else(|| id_of(at).into());
    sse::put_event(
        out,
        Some(&id),
        update.event.as_deref(),
        update.data.as_bytes(),
    );
}

pub(super) fn put_cursor(out: &mut Vec<u8>, at: Position) {
    sse::put_event(out, Some(&id_of(at)), Some(sse::CURSOR), b"{}");
}

pub(super) fn put_gap(out: &mut Vec<u8>, record: &Value, to: Position) {
    sse::put_event(
        out,
        Some(&id_of(to)),
        Some(sse::GAP),
        record.to_string().as_bytes(),
    );
}

/// Appends a comment without an empty line, which some libraries would report as an event.
pub(super) fn put_heartbeat(out: &mut Vec<u8>) {
    out.extend_from_slice(b":\n");
}
