//! Finds the place of a time in a stream, by binary search over its offsets.

use super::ends_stream;
use crate::gap::{GapReason, Page};
use crate::position::{Epoch, Position};

/// A search for the last offset before the first message of a time or later.
#[derive(Clone, Debug)]
pub struct TimeSearch {
    epoch: Epoch,
    time_ms: u64,
    /// The result is in `low..=high`.
    low: u64,
    high: u64,
    /// The offset that is being tested. The next message with a known time decides the test.
    probe: u64,
    /// The offset after which the next page is read. It passes `probe` only over messages whose
    /// times are unknown.
    at: u64,
    /// The newest trimmed offset, if its message may be of the time or later.
    missed_to: Option<u64>,
    reads: u32,
}

impl TimeSearch {
    /// The limits of each page, in messages and bytes. Small pages keep the tests cheap.
    pub const PAGE: (u32, u64) = (16, 8 << 10);
    /// Only a long run of deleted messages with unknown times can use up these reads.
    const MAX_READS: u32 = 2_048;

    /// Starts a search in the stream that ends at `head`.
    pub fn new(head: Position, time_ms: u64) -> Self {
        let middle = head.offset.0 / 2;
        Self {
            epoch: head.epoch,
            time_ms,
            low: 0,
            high: head.offset.0,
            probe: middle,
            at: middle,
            missed_to: None,
            reads: 0,
        }
    }

    /// Returns the position after which the next page must be read, or `None` at the end.
    pub fn wanted(&self) -> Option<Position> {
        (self.low < self.high && self.reads < Self::MAX_READS).then(|| self.position(self.at))
    }

    /// Handles the page that [`wanted`](Self::wanted) has named.
    pub fn on_page(&mut self, page: &Page) {
        self.reads += 1;
        let mut deleted = None;
        if let Some(gap) = &page.gap {
            if ends_stream(gap, self.epoch) {
                self.high = self.low;
                return;
            }
            self.at = gap.to.offset.0;
            if let GapReason::Trimmed(_) = gap.reason {
                let may_matter = page.trimmed_wall_ms.is_none_or(|ms| ms >= self.time_ms);
                self.missed_to = may_matter.then_some(self.at);
                (self.low, self.probe) = (self.at, self.at);
                self.high = self.high.max(self.at);
            } else {
                deleted = page.trimmed_wall_ms.map(|ms| (self.at, ms));
            }
        }
        let messages = page.messages.iter();
        let times = messages.map(|message| (message.position.offset.0, message.wall_ms));
        for (offset, wall_ms) in deleted.into_iter().chain(times) {
            if offset > self.high || wall_ms >= self.time_ms {
                self.high = self.probe;
                break;
            }
            (self.low, self.probe, self.at) = (offset, offset, offset);
        }
        if self.at >= self.high {
            // No message between the probe and the upper bound is known to be older.
            self.high = self.probe;
        } else if self.at > self.probe {
            return;
        }
        self.probe = self.low + (self.high - self.low) / 2;
        self.at = self.probe;
    }

    /// Returns true if a message of the time or later may have been trimmed.
    pub fn may_have_missed(&self) -> bool {
        self.missed_to == Some(self.low)
    }

    /// Returns the position to resume from. If messages may have been missed, it is the start of
    /// the stream, so that the reader receives a gap. An unfinished search starts early.
    pub fn start(&self) -> Position {
        self.position(if self.may_have_missed() { 0 } else { self.low })
    }

    /// Returns the position that all older messages are before. An unfinished search ends late.
    pub fn end(&self) -> Position {
        self.position(self.high).next()
    }

    fn position(&self, offset: u64) -> Position {
        Position::new(self.epoch.0, offset)
    }
}
