//! Writes JSON values: strings, numbers, times, base64, and JSON payloads, which are minified but
//! otherwise unchanged.

use std::fmt::Display;
use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fanfare_types::position::Position;
use jiff::Timestamp;
use jiff::fmt::temporal::DateTimePrinter;
use serde::de::IgnoredAny;

use crate::limit::JSON_DEPTH;
use crate::spelling::{Named, Spelled};

/// RFC 3339 in UTC with milliseconds.
const TIME: DateTimePrinter = DateTimePrinter::new().precision(Some(3));

/// Appends what `value` displays, unescaped.
pub(crate) fn put_plain(out: &mut Vec<u8>, value: impl Display) {
    // Appending to bytes cannot fail.
    let _written = write!(out, "{value}");
}

/// Appends a JSON string.
pub(crate) fn put_string(out: &mut Vec<u8>, text: &str) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    out.push(b'"');
    let bytes = text.as_bytes();
    let mut done = 0;
    while let Some(plain) = first_to_escape(&bytes[done..]) {
        let at = done + plain;
        let byte = bytes[at];
        out.extend_from_slice(&bytes[done..at]);
        done = at + 1;
        match byte {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            _ => {
                let (high, low) = (usize::from(byte >> 4), usize::from(byte & 15));
                out.extend_from_slice(&[b'\\', b'u', b'0', b'0', HEX[high], HEX[low]]);
            }
        }
    }
    out.extend_from_slice(&bytes[done..]);
    out.push(b'"');
}

/// Returns the offset of the first byte that a JSON string must escape.
fn first_to_escape(bytes: &[u8]) -> Option<usize> {
    const BLOCK: usize = 16;
    let must_escape = |byte: &u8| (*byte < 0x20) | (*byte == b'"') | (*byte == b'\\');
    // A block is tested without branches, so that the compiler can use vector instructions.
    let is_plain = |block: &&[u8; BLOCK]| {
        !block
            .iter()
            .fold(false, |any, byte| any | must_escape(byte))
    };
    let plain = bytes.as_chunks().0.iter().take_while(is_plain).count() * BLOCK;
    Some(plain + bytes[plain..].iter().position(must_escape)?)
}

/// Appends `,"name":`, or `"name":` at the start of an object.
#[inline]
pub(crate) fn put_name(out: &mut Vec<u8>, name: &str) {
    if out.last() != Some(&b'{') {
        out.push(b',');
    }
    out.push(b'"');
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
}

/// Appends a member whose value is a string.
#[inline]
pub(crate) fn put_string_field(out: &mut Vec<u8>, name: &str, text: &str) {
    put_name(out, name);
    put_string(out, text);
}

/// Appends a member whose value is a string, if there is one.
pub(crate) fn put_string_field_if(out: &mut Vec<u8>, name: &str, text: Option<&str>) {
    if let Some(text) = text {
        put_string_field(out, name, text);
    }
}

/// Appends a member whose value is a string that needs no escaping, such as a position.
pub(crate) fn put_unescaped_field(out: &mut Vec<u8>, name: &str, value: impl Display) {
    put_name(out, name);
    out.push(b'"');
    put_plain(out, value);
    out.push(b'"');
}

/// Like [`put_unescaped_field`], if there is a value.
pub(crate) fn put_unescaped_field_if(out: &mut Vec<u8>, name: &str, value: Option<impl Display>) {
    if let Some(value) = value {
        put_unescaped_field(out, name, value);
    }
}

/// Appends a member with an enumerated value, if there is one.
pub(crate) fn put_enum_field_if<T: Spelled>(
    out: &mut Vec<u8>,
    name: &str,
    word: Option<&Named<T>>,
) {
    put_string_field_if(out, name, word.map(Named::as_str));
}

/// Appends a member whose value is a position.
pub(crate) fn put_position(out: &mut Vec<u8>, name: &str, position: Position) {
    put_name(out, name);
    out.push(b'"');
    put_decimal(out, position.epoch.0);
    out.push(b'-');
    put_decimal(out, position.offset.0);
    out.push(b'"');
}

/// Like [`put_number`] for a `u64`, but without the cost of `Display`.
pub(crate) fn put_integer(out: &mut Vec<u8>, name: &str, value: u64) {
    put_name(out, name);
    put_decimal(out, value);
}

fn put_decimal(out: &mut Vec<u8>, mut value: u64) {
    let begin = out.len();
    loop {
        out.push(b'0' + (value % 10) as u8);
        value /= 10;
        if value == 0 {
            return out[begin..].reverse();
        }
    }
}

/// Appends a member whose value is a number or a boolean.
pub(crate) fn put_number(out: &mut Vec<u8>, name: &str, value: impl Display) {
    put_name(out, name);
    put_plain(out, value);
}

/// Like [`put_number`], if there is a value.
pub(crate) fn put_number_if(out: &mut Vec<u8>, name: &str, value: Option<impl Display>) {
    if let Some(value) = value {
        put_number(out, name, value);
    }
}

/// Begins the object of a frame. The caller must close it.
pub(crate) fn put_begin(out: &mut Vec<u8>, kind: &str, id: Option<u64>) {
    out.push(b'{');
    put_string_field(out, "type", kind);
    put_number_if(out, "id", id);
}

/// Appends a member whose value is a list, and calls `put` for each element.
pub(crate) fn put_list<T>(
    out: &mut Vec<u8>,
    name: &str,
    rows: &[T],
    put: impl Fn(&mut Vec<u8>, &T),
) {
    put_name(out, name);
    out.push(b'[');
    for (at, row) in rows.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        put(out, row);
    }
    out.push(b']');
}

/// Appends milliseconds since 1970 as RFC 3339 in UTC. Times after the year 9999 are clamped.
pub(crate) fn put_time(out: &mut Vec<u8>, wall_ms: u64) {
    let at = i64::try_from(wall_ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
        .unwrap_or(Timestamp::MAX);
    // Appending to bytes cannot fail.
    let _written = TIME.print_timestamp(&at, out);
}

/// Appends bytes as base64 (RFC 4648 section 4, padded), as a JSON string.
pub(crate) fn put_base64(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    let begin = out.len();
    out.resize(begin + bytes.len().div_ceil(3) * 4, 0);
    // The buffer has exactly the required size, so this cannot fail.
    let written = STANDARD.encode_slice(bytes, &mut out[begin..]).unwrap_or(0);
    out.truncate(begin + written);
    out.push(b'"');
}

/// Reads base64 (RFC 4648 section 4, padded).
pub(crate) fn read_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Returns true if `payload` is one JSON value in UTF-8, with at most [`JSON_DEPTH`] levels.
pub fn is_json(payload: &[u8]) -> bool {
    str::from_utf8(payload).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
        && depth_exceeded(payload, JSON_DEPTH).is_none()
}

/// Returns the offset at which a valid JSON value exceeds `limit` levels.
pub(crate) fn depth_exceeded(json: &[u8], limit: usize) -> Option<usize> {
    let opens = |byte: &u8| matches!(byte, b'[' | b'{');
    if json.len() < 2 * limit || json.iter().filter(|byte| opens(byte)).count() <= limit {
        return None;
    }
    let (mut at, mut depth) = (0, 0);
    while at < json.len() {
        match json[at] {
            b'"' => {
                at = end_of_string(json, at);
                continue;
            }
            b'[' | b'{' if depth == limit => return Some(at),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    None
}

/// Appends a valid JSON value without the white space between its tokens. Numbers, escapes and the
/// order of members are unchanged.
pub(crate) fn put_minified(out: &mut Vec<u8>, json: &[u8]) {
    let mut done = 0;
    let mut at = 0;
    while at < json.len() {
        match json[at] {
            b'"' => at = end_of_string(json, at),
            b' ' | b'\t' | b'\n' | b'\r' => {
                out.extend_from_slice(&json[done..at]);
                at += 1;
                done = at;
            }
            _ => at += 1,
        }
    }
    out.extend_from_slice(&json[done..]);
}

/// Appends a valid JSON value whose strings keep only the escapes that JSON requires.
pub(crate) fn put_unescaped(out: &mut Vec<u8>, json: &[u8]) {
    let mut done = 0;
    while let Some(next) = json[done..].iter().position(|byte| *byte == b'"') {
        let begin = done + next;
        let end = end_of_string(json, begin);
        out.extend_from_slice(&json[done..begin]);
        let text = serde_json::from_slice::<String>(&json[begin..end]);
        let written = text.and_then(|text| serde_json::to_vec(&text));
        out.extend_from_slice(written.as_deref().unwrap_or(&json[begin..end]));
        done = end;
    }
    out.extend_from_slice(&json[done..]);
}

/// Replaces each unpaired surrogate escape in a valid JSON value with U+FFFD.
///
/// Programs that truncate text write such escapes. Browsers accept them, but most other parsers
/// would refuse the whole message.
pub(crate) fn replace_lone_surrogates(json: &mut [u8]) {
    let mut at = 0;
    while let Some(next) = json
        .get(at..)
        .and_then(|rest| rest.iter().position(|b| *b == b'\\'))
    {
        at += next;
        at += match escaped(json, at) {
            Some(0xd800..=0xdbff) if matches!(escaped(json, at + 6), Some(0xdc00..=0xdfff)) => 12,
            Some(0xd800..=0xdfff) => {
                // The replacement has the same length, so nothing has to move.
                json[at..at + 6].copy_from_slice(b"\\ufffd");
                6
            }
            Some(_) => 6,
            None => 2,
        };
    }
}

/// Returns the code unit of the `\uXXXX` escape at `at`.
fn escaped(json: &[u8], at: usize) -> Option<u16> {
    let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

/// Returns the offset after the string that begins at `begin`.
fn end_of_string(json: &[u8], begin: usize) -> usize {
    let mut at = begin + 1;
    while at < json.len() {
        match json[at] {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}

#[cfg(test)]
mod tests;
