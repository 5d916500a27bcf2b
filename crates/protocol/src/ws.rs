//! Encodes a server's WebSocket frames (RFC 6455). They are unmasked and unfragmented, so that
//! sessions can share them.

use fanfare_types::code::Code;

const TEXT: u8 = 0x1;
const CLOSE: u8 = 0x8;
const PING: u8 = 0x9;
/// The last frame of its message.
const FIN: u8 = 0x80;
/// The maximum payload of a control frame.
const CONTROL: usize = 125;

/// Appends the header of an unmasked text frame whose payload has `len` bytes.
pub(crate) fn put_text_header(out: &mut Vec<u8>, len: usize) {
    out.push(FIN | TEXT);
    put_length(out, 0, len as u64);
}

/// Returns the header size of an unmasked frame whose payload has `len` bytes.
pub(crate) fn header_len(len: usize) -> usize {
    match len {
        0..=125 => 2,
        126..=0xffff => 4,
        _ => 10,
    }
}

/// Appends the payload length of a frame. `masked` is the mask bit.
pub fn put_length(out: &mut Vec<u8>, masked: u8, len: u64) {
    match (u8::try_from(len), u16::try_from(len)) {
        (Ok(small @ 0..=125), _) => out.push(masked | small),
        (_, Ok(medium)) => {
            out.push(masked | 126);
            out.extend_from_slice(&medium.to_be_bytes());
        }
        _ => {
            out.push(masked | 127);
            out.extend_from_slice(&len.to_be_bytes());
        }
    }
}

/// Appends a text frame whose payload `write` appends.
pub fn put_text_with(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let begin = out.len();
    write(out);
    let len = out.len() - begin;
    put_text_header(out, len);
    out[begin..].rotate_right(header_len(len));
}

/// Appends a Ping without payload.
pub fn put_ping(out: &mut Vec<u8>) {
    out.extend_from_slice(&[FIN | PING, 0]);
}

/// Appends a Close frame with `status`, and as much of `reason` as fits.
pub fn put_close(out: &mut Vec<u8>, status: u16, reason: &str) {
    let reason = &reason[..reason.floor_char_boundary(CONTROL - 2)];
    out.push(FIN | CLOSE);
    put_length(out, 0, 2 + reason.len() as u64);
    out.extend_from_slice(&status.to_be_bytes());
    out.extend_from_slice(reason.as_bytes());
}

/// Appends the Close frame for a code, with its name as the reason. A code that never ends a
/// session gets the status of `internal`.
pub fn put_close_of(out: &mut Vec<u8>, code: Code) {
    put_close(out, code.ws().unwrap_or(1011), code.as_str());
}

/// What a client should do after a close code (protocol section 9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterClose {
    /// Reconnect with backoff.
    Reconnect,
    /// Reconnect, to another node if possible.
    Elsewhere,
    /// Reconnect only with new credentials.
    Reauthenticate,
    /// Do not reconnect.
    GiveUp,
}

/// Classifies a close code. Unassigned codes are treated like a broken connection.
pub fn after_close(status: u16) -> AfterClose {
    match status {
        4_100..=4_199 => AfterClose::Elsewhere,
        4_500..=4_599 => AfterClose::Reauthenticate,
        1_000 | 1_002 | 1_003 | 1_007..=1_010 | 4_600..=4_999 => AfterClose::GiveUp,
        _ => AfterClose::Reconnect,
    }
}

#[cfg(test)]
mod tests;
