//! Self-describing payloads. Each is text that holds the run ID, the draft number and the scheduled
//! send time, followed by padding and a digest of everything before it.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use fanfare_checker::digest;

/// The size of the smallest payload, in bytes.
pub const MIN_PAYLOAD_BYTES: usize = HEAD + DIGEST;
const HEAD: usize = 2 + 8 + 4 + 8 + 10 + 14;
const DIGEST: usize = 16;

/// The fields encoded in a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Label {
    /// A random ID of the run.
    pub(super) run_id: u32,
    pub(super) lane: usize,
    pub(super) topic: usize,
    /// The number of the draft within its publisher, from 0.
    pub(super) n: u64,
    /// The scheduled send time on the run's clock, in whole µs.
    pub(super) due: Duration,
}

/// The result of parsing a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    /// An intact payload, with its label and digest.
    Intact(Label, u64),
    /// The payload starts with this run's ID, but is corrupt.
    Corrupt,
    /// The payload was not published by this run.
    Foreign,
}

impl Label {
    /// Returns a payload of `size` bytes (at least [`MIN_PAYLOAD_BYTES`]) and its digest.
    pub(super) fn payload(&self, size: usize) -> (Bytes, u64) {
        let Self { run_id, lane, .. } = self;
        let (topic, n, micros) = (self.topic, self.n, self.due.as_micros());
        let mut text = String::with_capacity(size.max(MIN_PAYLOAD_BYTES));
        // Writing to a `String` cannot fail.
        write!(
            text,
            "fb{run_id:08x}{lane:04x}{topic:08x}{n:010x}{micros:014x}"
        )
        .ok();
        let fill = size.saturating_sub(MIN_PAYLOAD_BYTES);
        let shift = usize::from(n.to_le_bytes()[0] % 26);
        let letters = ('a'..='z').cycle().skip(shift);
        text.extend(letters.take(fill));
        let digest = digest(text.as_bytes());
        write!(text, "{digest:016x}").ok();
        (Bytes::from(text), digest)
    }

    /// Parses a payload received in the run with ID `run_id`.
    pub(super) fn read(payload: &[u8], run_id: u32) -> Read {
        let begins = format!("fb{run_id:08x}");
        if !payload.starts_with(begins.as_bytes()) {
            return Read::Foreign;
        }
        Self::read_own(payload, run_id).unwrap_or(Read::Corrupt)
    }

    fn read_own(payload: &[u8], run_id: u32) -> Option<Read> {
        let split = payload.len().checked_sub(DIGEST)?;
        let (body, expected) = payload.split_at_checked(split)?;
        let number = |from: usize, len: usize| {
            let text = std::str::from_utf8(body.get(from..from.checked_add(len)?)?).ok()?;
            u64::from_str_radix(text, 16).ok()
        };
        let expected = u64::from_str_radix(std::str::from_utf8(expected).ok()?, 16).ok()?;
        if digest(body) != expected {
            return None;
        }
        let label = Self {
            run_id,
            lane: usize::try_from(number(10, 4)?).ok()?,
            topic: usize::try_from(number(14, 8)?).ok()?,
            n: number(22, 10)?,
            due: Duration::from_micros(number(32, 14)?),
        };
        Some(Read::Intact(label, expected))
    }
}

#[cfg(test)]
mod tests;
