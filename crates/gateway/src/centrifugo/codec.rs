//! The formats of WebSocket messages, and that of an event stream.

use bytes::{Buf as _, Bytes};
use fanfare_core::receipt::Refusal;
use prost::Message;
use serde::Serialize;

use super::command::Command;
use super::errors::{malformed, protocol_error};
use super::reply::{Body, Reply};
use crate::socket::{put_binary, put_text};
use crate::stream::put_piece;

/// The limit on the content of a reply. The Swift and Python SDKs drop the connection at 1 MiB, and
/// the rest is reserved for the envelope.
pub(super) const MAX_CONTENT: usize = (1 << 20) - (4 << 10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// Objects that are separated by line feeds.
    Json,
    /// Messages that each follow their length.
    Protobuf,
    /// The messages of a unidirectional WebSocket, which each have one push, as JSON.
    Pushes,
    /// Server-sent events that each have one push, as JSON.
    Events { chunked: bool },
}

impl Format {
    /// Returns a name that no other format has. The first two are subprotocols.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Json => "centrifuge-json",
            Self::Protobuf => "centrifuge-protobuf",
            Self::Pushes => "centrifuge-pushes",
            Self::Events { chunked: false } => "centrifuge-events",
            Self::Events { chunked: true } => "centrifuge-chunked-events",
        }
    }

    pub(super) fn is_unidirectional(self) -> bool {
        matches!(self, Self::Pushes | Self::Events { .. })
    }

    /// Returns the name by which proxies know the transport.
    pub(super) fn transport(self) -> &'static str {
        match self {
            Self::Json | Self::Protobuf => "websocket",
            Self::Pushes => "uni_websocket",
            Self::Events { .. } => "uni_sse",
        }
    }

    /// Removes the first command from a message.
    pub(super) fn take_command(self, message: &mut Bytes) -> Result<Command, Refusal> {
        match self {
            _ if message.is_empty() => Ok(Command::default()),
            Self::Json | Self::Pushes | Self::Events { .. } => take_json(message),
            Self::Protobuf => Command::decode_length_delimited(message)
                .map_err(|error| protocol_error(malformed("a command", error))),
        }
    }

    /// Appends a WebSocket frame or an event with one reply.
    pub(super) fn put_frame(self, out: &mut Vec<u8>, reply: &Reply) {
        match self {
            Self::Json => put_text(out, |out| put_json(out, reply)),
            Self::Protobuf => put_binary(out, |out| put_protobuf(out, reply)),
            Self::Pushes => put_text(out, |out| put_push(out, reply)),
            Self::Events { chunked } => put_piece(out, chunked, |out| put_event(out, reply)),
        }
    }

    /// Returns an upper bound of the bytes that a value adds to a reply.
    pub(super) fn size(self, value: &(impl Message + Serialize)) -> usize {
        const DELIMITER: usize = 4;
        DELIMITER
            + match self {
                Self::Json | Self::Pushes | Self::Events { .. } => to_json(value).len(),
                Self::Protobuf => value.encoded_len(),
            }
    }
}

fn take_json(message: &mut Bytes) -> Result<Command, Refusal> {
    let is_object = message.trim_ascii_start().starts_with(b"{");
    let mut commands = serde_json::Deserializer::from_slice(message).into_iter();
    let Some(command) = commands.next().filter(|_| is_object) else {
        return Err(protocol_error(
            "a command must be a JSON object; Protobuf needs the subprotocol `centrifuge-protobuf`",
        ));
    };
    let command = command.map_err(|error| protocol_error(malformed("a command", error)))?;
    let rest = message[commands.byte_offset()..].trim_ascii_start().len();
    message.advance(message.len() - rest);
    Ok(command)
}

fn put_event(out: &mut Vec<u8>, reply: &Reply) {
    out.extend_from_slice(b"data: ");
    put_push(out, reply);
    out.extend_from_slice(b"\n\n");
}

/// A unidirectional transport has only pushes, so they lack the envelope. The reply to `connect` has
/// their form.
fn put_push(out: &mut Vec<u8>, reply: &Reply) {
    if let Some(Body::Push(push)) = &reply.body {
        put_json(out, push);
    } else {
        put_json(out, reply);
    }
}

fn put_protobuf(out: &mut Vec<u8>, reply: &Reply) {
    reply
        .encode_length_delimited(out)
        .expect("a vector grows as needed");
}

/// Returns a value as one line of JSON.
pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    let mut out = Vec::new();
    put_json(&mut out, value);
    out
}

fn put_json(out: &mut Vec<u8>, value: &impl Serialize) {
    let mut at = out.len();
    serde_json::to_writer(&mut *out, value).expect("replies consist of plain JSON values");
    // Clients split at line breaks, which can only be white space in an embedded payload.
    while let Some(distance) = memchr::memchr2(b'\n', b'\r', &out[at..]) {
        at += distance;
        out[at] = b' ';
    }
}

#[cfg(test)]
mod tests;
