//! The wire of a fetch, which collects items up to the limits of one page.

use std::ops::Range;
use std::sync::Arc;

use fanfare_core::gap::{Gap, GapReason, Item};
use fanfare_core::name::TopicPattern;
use fanfare_core::subscription::read_ahead::Size;

use super::FetchedItem;
use crate::relay::EdgeRun;
use crate::session::{Event, Flush, Target, Wire};

/// The maximum size of a page's messages including their metadata, unless it has only one. A page
/// must fit into the 4 MiB that gRPC clients accept.
pub(super) const MAX_PAGE_BYTES: usize = 1 << 20;

pub(super) struct PollWire {
    items: Vec<FetchedItem>,
    pattern_gaps: Vec<(TopicPattern, GapReason)>,
    limit: usize,
    bytes: usize,
    full: bool,
    /// True if a gap that is not the first item ends the page.
    ends_at_gap: bool,
}

impl PollWire {
    pub(super) fn new(limit: usize, ends_at_gap: bool) -> Self {
        Self {
            items: Vec::new(),
            pattern_gaps: Vec::new(),
            limit,
            bytes: 0,
            full: false,
            ends_at_gap,
        }
    }

    /// Returns true if there is at least one item.
    pub(super) fn any(&self) -> bool {
        !self.items.is_empty() || !self.pattern_gaps.is_empty()
    }

    /// Returns true if an item did not fit.
    pub(super) fn is_full(&self) -> bool {
        self.full
    }

    /// Takes the items, and returns whether one did not fit.
    pub(super) fn take(&mut self) -> (Vec<FetchedItem>, bool) {
        (std::mem::take(&mut self.items), self.full)
    }

    pub(super) fn take_pattern_gaps(&mut self) -> Vec<(TopicPattern, GapReason)> {
        std::mem::take(&mut self.pattern_gaps)
    }

    fn takes(&mut self, bytes: usize) -> bool {
        let fits = self.items.len() + self.pattern_gaps.len() < self.limit
            && (self.items.is_empty() || self.bytes.saturating_add(bytes) <= MAX_PAGE_BYTES);
        self.full |= !fits;
        fits && !self.full
    }
}

impl Wire for PollWire {
    fn has_room(&self) -> bool {
        !self.full
    }

    fn queued_bytes(&self) -> usize {
        // Only sessions report their queued bytes.
        0
    }

    fn remaining(&self) -> Option<Size> {
        // A page ends at the first item that does not fit, so that item is needed too.
        let items = self.items.len() + self.pattern_gaps.len();
        let rest = Size {
            messages: self.limit.saturating_sub(items).saturating_add(1) as u64,
            bytes: MAX_PAGE_BYTES.saturating_sub(self.bytes) as u64 + 1,
        };
        Some(if self.full { Size::default() } else { rest })
    }

    fn queue_run(&mut self, target: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let mut taken = 0;
        let max_count = (range.end - range.start) as usize;
        let messages = run.run().messages.iter();
        for message in messages.skip(range.start as usize).take(max_count) {
            let bytes = usize::try_from(message.content.cost()).unwrap_or(usize::MAX);
            let bytes = bytes.saturating_add(target.topic.as_str().len());
            if !self.takes(bytes) {
                break;
            }
            self.bytes += bytes;
            let item = Item::Message(target.topic.clone(), message.clone());
            self.items.push((item, target.html));
            taken += 1;
        }
        taken
    }

    fn queue_gap(&mut self, target: &Target<'_>, gap: &Gap) -> bool {
        self.full |= self.ends_at_gap && self.any();
        let takes = self.takes(0);
        if takes {
            self.items
                .push((Item::Gap(target.topic.clone(), *gap), target.html));
        }
        takes
    }

    fn queue_pattern_gap(&mut self, pattern: &TopicPattern, reason: GapReason, _: &str) -> bool {
        // These gaps come first in a page, so one that follows an item must wait for the next page.
        self.full |= !self.items.is_empty();
        let takes = self.takes(0);
        if takes {
            self.pattern_gaps.push((pattern.clone(), reason));
        }
        takes
    }

    fn send(&mut self, _event: Event) {}

    fn flush(&mut self) -> (bool, Flush) {
        // `Pending` stops the pump, since a full page never has room again.
        let flush = if self.full {
            Flush::Pending
        } else {
            Flush::Clear
        };
        (false, flush)
    }

    fn wants_wake(&self) -> bool {
        self.any()
    }
}

#[cfg(test)]
mod tests;
