//! Encodings that sessions and dialects share.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use fanfare_core::gap::Gap;
use fanfare_core::name::TopicName;
use fanfare_edge::{EdgeRun, Encoder};
use fanfare_protocol::run::Carrier;
use serde_json::Value;

/// Returns a run in the encoder's format, and encodes it if no other session has done so.
pub(crate) fn shared<'a, E: Encoder<Output: Clone>>(
    run: &'a EdgeRun,
    topic: &TopicName,
    encoder: E,
) -> Cow<'a, E::Output> {
    match run.take_sole_use() {
        // Caching would nearly double the memory of the tail, for a topic such as a user's own.
        true => Cow::Owned(encoder.encode(topic, run.run())),
        false => Cow::Borrowed(run.encoded(encoder)),
    }
}

/// Returns the native record of a gap, with the channel as its topic.
pub(crate) fn gap_record(topic: &TopicName, channel: &str, gap: &Gap) -> Value {
    let mut line = Vec::new();
    Carrier::Tail.put_gap(&mut line, topic, gap, None);
    // The name is replaced afterwards, because it may not be a valid topic name.
    let mut record: Value = serde_json::from_slice(&line).unwrap_or_default();
    record["topic"] = channel.into();
    record
}

/// Encoded messages with the bounds of each, so that a session can send any of them without copying.
#[derive(Clone, Debug)]
pub(crate) struct Encoded {
    bytes: Bytes,
    ends: Box<[usize]>,
}

impl Encoded {
    /// Encodes the items with `put`, which must append whole frames or chunks, or nothing.
    pub(crate) fn new<T>(
        items: impl IntoIterator<Item = T>,
        mut put: impl FnMut(&mut Vec<u8>, T),
    ) -> Self {
        let mut out = Vec::with_capacity(512);
        let end_of = |item| {
            put(&mut out, item);
            out.len()
        };
        let ends = items.into_iter().map(end_of).collect();
        // The budget of tails does not count spare capacity.
        let bytes = out.into_boxed_slice().into();
        Self { bytes, ends }
    }

    /// Returns the bytes of consecutive messages.
    pub(crate) fn part(&self, range: Range<u32>) -> Bytes {
        let start_of = |index: u32| {
            index
                .checked_sub(1)
                .map_or(0, |last| self.ends[last as usize])
        };
        self.bytes.slice(start_of(range.start)..start_of(range.end))
    }

    /// Passes the messages that `keep` selects to `push`, in as few parts as possible. Returns how
    /// many were left out.
    pub(crate) fn parts(
        &self,
        range: Range<u32>,
        mut keep: impl FnMut(u32) -> bool,
        mut push: impl FnMut(Bytes),
    ) -> u32 {
        let (mut start, end, mut omitted) = (range.start, range.end, 0);
        for index in range.filter(|index| !keep(*index)) {
            if start < index {
                push(self.part(start..index));
            }
            start = index + 1;
            omitted += 1;
        }
        if start < end {
            push(self.part(start..end));
        }
        omitted
    }
}

#[cfg(test)]
mod tests;
