//! Collects the messages before a position, the newest first.
//!
//! The search moves a window of offsets towards the start of the stream, and reads each window
//! forwards.

use std::cmp::Ordering;
use std::sync::Arc;

use super::ends_stream;
use crate::gap::{Answer, GapReason, Page, Resumed};
use crate::message::Message;
use crate::position::{Epoch, Offset, Position};
use crate::rule::Class;

/// A page of history that was read backwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackwardPage {
    /// The newest first. Deleted messages are omitted.
    pub messages: Vec<Arc<Message>>,
    /// True if there may be older messages, even if this page is empty.
    pub more: bool,
    /// The exclusive upper end of the next page.
    pub before: Position,
}

/// A search for one [`BackwardPage`].
#[derive(Clone, Debug)]
pub struct BackwardSearch {
    epoch: Epoch,
    limit: usize,
    /// No message up to this offset is retained.
    floor: u64,
    /// The window has the offsets above `low`, up to and including `high`. It is read up to `at`.
    low: u64,
    at: u64,
    high: u64,
    /// The maximum number of offsets in a window.
    width: u64,
    window: Vec<Arc<Message>>,
    taken: Vec<Arc<Message>>,
    /// True once a message has been found that does not fit.
    full: bool,
    reads: u32,
}

impl BackwardSearch {
    /// The maximum size of a page's messages, unless it has only one.
    const MAX_BYTES: u64 = 1 << 20;
    const MAX_WIDTH: u64 = 128;
    /// No window is begun after this many reads. Each deleted message takes one. Abandoned windows
    /// halve the width, so they take fewer in total, and every search completes a window.
    const MAX_READS: u32 = 256;

    /// Returns the position to resume from, if a repair may have moved the messages before `before`
    /// to the topic's current epoch. The response is for [`Self::across_seam`].
    pub fn seam_probe(topic: &Resumed, before: Position) -> Option<Position> {
        let is_earlier = before.epoch < topic.head.epoch && before.offset > Offset(1);
        (is_earlier && topic.policy.class == Class::Durable).then(|| before.before())
    }

    /// Returns `before` in the epoch that a repair has given its topic, or `None` if it is beyond
    /// the seam. Without a repair, it is returned as it is.
    pub fn across_seam(before: Position, probed: &Resumed) -> Option<Position> {
        match probed.answer {
            Answer::Gap(gap) if gap.reason == GapReason::DataLoss => {
                let epoch = gap.to.epoch;
                (before.offset <= gap.to.offset.next()).then_some(Position { epoch, ..before })
            }
            Answer::Gap(_) | Answer::Recovered(_) | Answer::Latest => Some(before),
        }
    }

    /// Starts a search for up to `limit` messages before a position. `topic` is the leader's
    /// current response for the topic.
    pub fn new(topic: &Resumed, before: Position, limit: usize) -> Self {
        let head = topic.head;
        let high = match before.epoch.cmp(&head.epoch) {
            Ordering::Less => 0,
            Ordering::Equal => before.before().offset.min(head.offset).0,
            Ordering::Greater => head.offset.0,
        };
        let mut search = Self {
            epoch: head.epoch,
            limit,
            floor: topic.start.before().offset.0.min(high),
            low: high,
            at: high,
            high,
            width: Self::MAX_WIDTH,
            window: Vec::new(),
            taken: Vec::new(),
            full: false,
            reads: 0,
        };
        search.begin_window();
        search
    }

    /// Returns the position after which the next page must be read, and its maximum number of
    /// messages. Returns `None` at the end.
    pub fn wanted(&self) -> Option<(Position, u32)> {
        let is_spent = self.at == self.low && self.reads >= Self::MAX_READS;
        let count = u32::try_from(self.high - self.at).unwrap_or(u32::MAX);
        (count > 0 && !self.full && !is_spent).then(|| (self.position(self.at), count))
    }

    /// Handles the page that [`wanted`](Self::wanted) has named. It must not be empty.
    pub fn on_page(&mut self, page: Page) {
        self.reads += 1;
        if let Some(gap) = &page.gap {
            if ends_stream(gap, self.epoch) {
                self.floor = self.high;
                return self.begin_window();
            }
            self.at = gap.to.offset.0.min(self.high);
            if let GapReason::Trimmed(_) = gap.reason {
                self.floor = self.at;
                self.window.clear();
            }
        }
        let last = self.position(self.high);
        for message in page.messages.into_iter().filter(|it| it.position <= last) {
            self.at = message.position.offset.0;
            self.window.push(message);
        }
        if self.at == self.high {
            self.end_window();
        } else if cost(&self.window) >= Self::MAX_BYTES {
            // The messages are so large that most of the window would be read for nothing.
            let half = (self.high - self.low) / 2;
            self.width = half.min(self.window.len() as u64).max(1);
            self.begin_window();
        }
    }

    /// Returns the page, once nothing more is wanted.
    pub fn finish(self) -> BackwardPage {
        let oldest = self.taken.last().filter(|_| self.full);
        BackwardPage {
            before: oldest.map_or(self.position(self.high).next(), |it| it.position),
            more: self.full || self.high > self.floor,
            messages: self.taken,
        }
    }

    fn begin_window(&mut self) {
        // One message beyond the limit shows whether there are more.
        let missing = (self.limit - self.taken.len()) as u64 + 1;
        let low = self.high.saturating_sub(missing.min(self.width));
        self.low = low.max(self.floor);
        self.at = self.low;
        self.window.clear();
    }

    fn end_window(&mut self) {
        let mut bytes = cost(&self.taken);
        while let Some(message) = self.window.pop() {
            bytes += message.content.cost();
            let is_too_large = bytes > Self::MAX_BYTES && !self.taken.is_empty();
            if self.taken.len() == self.limit || is_too_large {
                self.full = true;
                return;
            }
            self.taken.push(message);
        }
        self.high = self.low.max(self.floor);
        self.begin_window();
    }

    fn position(&self, offset: u64) -> Position {
        Position::new(self.epoch.0, offset)
    }
}

fn cost(messages: &[Arc<Message>]) -> u64 {
    messages.iter().map(|message| message.content.cost()).sum()
}
