//! The cursor, which holds a position for each topic, and its text form (protocol section 1).
//!
//! A cursor is opaque to clients and valid on every node and transport. It grants no rights.

mod mark;
mod pattern;
mod place;
mod replay;

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::name::TopicName;
use crate::position::{Epoch, Offset, Position};

pub use mark::{ItemKey, Mark};
pub use pattern::PatternPlace;
pub use place::ShardPlace;
pub use replay::{Baseline, ReplayTime, ShardReplay};

const VERSION: u8 = 1;
/// The version of a cursor that has patterns after its topics.
const WITH_PATTERNS: u8 = 2;
/// The version of a cursor while one of its patterns is being replayed.
const WITH_REPLAYS: u8 = 3;

/// The last position that a client has processed in each topic and pattern, sorted by hash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    rows: Vec<(u64, Position)>,
    patterns: Vec<(u64, PatternPlace)>,
}

impl Cursor {
    /// Maximum length of the text that nodes of every release accept. It is enough for any 100
    /// topics.
    pub const MAX_TEXT: usize = 4096;
    /// Maximum length of the text that this release accepts. It is enough for any 1,000 topics.
    pub const MAX_ACCEPTED: usize = 10 * Self::MAX_TEXT;

    /// Encodes the cursor of a single topic, given the hash of its name.
    pub fn text_of_one(hash: u64, position: Position) -> String {
        text(&[(hash, position)], &[])
    }

    /// Returns the position of `topic`, if the cursor has one.
    pub fn get(&self, topic: &TopicName) -> Option<Position> {
        let at = self
            .rows
            .binary_search_by_key(&topic.hash64(), |row| row.0)
            .ok()?;
        Some(self.rows[at].1)
    }

    /// Sets the position of the topic with this hash (`TopicName::hash64`).
    pub fn set(&mut self, hash: u64, position: Position) {
        match self.rows.binary_search_by_key(&hash, |row| row.0) {
            Ok(at) => self.rows[at].1 = position,
            Err(at) => self.rows.insert(at, (hash, position)),
        }
    }

    /// Removes the topic with this hash.
    pub fn remove(&mut self, hash: u64) {
        self.rows.retain(|row| row.0 != hash);
    }

    /// Takes all positions of `newer`, and keeps those of other topics and patterns.
    pub fn merge(&mut self, newer: &Self) {
        for (hash, position) in &newer.rows {
            self.set(*hash, *position);
        }
        for (hash, place) in &newer.patterns {
            self.set_pattern_by_hash(*hash, place.clone());
        }
    }

    /// Returns true if the cursor has no topics and no patterns.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.patterns.is_empty()
    }

    /// Returns the rows, sorted by hash.
    pub fn rows(&self) -> &[(u64, Position)] {
        &self.rows
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text(&self.rows, &self.patterns))
    }
}

/// Returns the lowest version that can hold these patterns.
fn version_for(patterns: &[(u64, PatternPlace)]) -> u8 {
    match patterns {
        [] => VERSION,
        _ if patterns
            .iter()
            .any(|(_, place)| place.open_replay().is_some()) =>
        {
            WITH_REPLAYS
        }
        _ => WITH_PATTERNS,
    }
}

fn text(rows: &[(u64, Position)], patterns: &[(u64, PatternPlace)]) -> String {
    // This capacity is enough for most cursors, and for every cursor of one topic.
    let mut bytes = Vec::with_capacity(16 + 32 * rows.len());
    let version = version_for(patterns);
    bytes.push(version);
    put_leb128(&mut bytes, rows.len() as u64);
    for (hash, position) in rows {
        bytes.extend_from_slice(&hash.to_be_bytes());
        put_leb128(&mut bytes, position.epoch.0);
        put_leb128(&mut bytes, position.offset.0);
    }
    pattern::put_all(&mut bytes, patterns, version == WITH_REPLAYS);
    let sum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&sum.to_be_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

impl FromStr for Cursor {
    type Err = BadCursor;

    fn from_str(text: &str) -> Result<Self, BadCursor> {
        if text.len() > Self::MAX_ACCEPTED {
            return Err(BadCursor::TooLong(text.len()));
        }
        let bytes = URL_SAFE_NO_PAD
            .decode(text)
            .map_err(|_| BadCursor::Encoding)?;
        let (mut body, sum) = bytes.split_last_chunk::<4>().ok_or(BadCursor::Encoding)?;
        if crc32c::crc32c(body) != u32::from_be_bytes(*sum) {
            return Err(BadCursor::Checksum);
        }
        let [version @ VERSION..=WITH_REPLAYS] = take(&mut body)? else {
            return Err(BadCursor::Version);
        };
        let count = take_leb128(&mut body)?;
        let mut rows: Vec<(u64, Position)> = Vec::new();
        for _ in 0..count {
            let hash = u64::from_be_bytes(take::<8>(&mut body)?);
            let epoch = Epoch(take_leb128(&mut body)?);
            let offset = Offset(take_leb128(&mut body)?);
            if rows.last().is_some_and(|last| last.0 >= hash) {
                return Err(BadCursor::Order);
            }
            rows.push((hash, Position { epoch, offset }));
        }
        let patterns = match version {
            VERSION => Vec::new(),
            _ => pattern::take_all(&mut body, version == WITH_REPLAYS)?,
        };
        if !body.is_empty() || version != version_for(&patterns) {
            return Err(BadCursor::Encoding);
        }
        Ok(Self { rows, patterns })
    }
}

fn put_leb128(out: &mut Vec<u8>, mut value: u64) {
    loop {
        let low = (value & 0x7f) as u8;
        value >>= 7;
        if value == 0 {
            return out.push(low);
        }
        out.push(low | 0x80);
    }
}

fn take<const N: usize>(body: &mut &[u8]) -> Result<[u8; N], BadCursor> {
    let (head, rest) = body.split_first_chunk::<N>().ok_or(BadCursor::Encoding)?;
    *body = rest;
    Ok(*head)
}

/// Reads a LEB128 number, rejecting all but its shortest form.
fn take_leb128(body: &mut &[u8]) -> Result<u64, BadCursor> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let [byte] = take::<1>(body)?;
        let bits = u64::from(byte & 0x7f);
        if shift == 63 && bits > 1 {
            return Err(BadCursor::Number);
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            let overlong = byte == 0 && shift > 0;
            return if overlong {
                Err(BadCursor::Number)
            } else {
                Ok(value)
            };
        }
    }
    Err(BadCursor::Number)
}

/// An error from parsing a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadCursor {
    #[error("a cursor has at most 40960 characters, but this one has {0}")]
    TooLong(usize),
    #[error("the cursor is not complete")]
    Encoding,
    #[error("the cursor's checksum does not match: it was cut off or changed")]
    Checksum,
    #[error("the cursor belongs to a version that this node does not know")]
    Version,
    #[error("the cursor's topics are repeated or out of order")]
    Order,
    #[error("the cursor contains a number that is too long")]
    Number,
}

#[cfg(test)]
mod tests;
