//! Reads from a history: where a subscriber starts, which gap it gets, and the next messages.

use std::sync::Arc;

use super::History;
use crate::gap::{Answer, Gap, GapReason, Page, Policy, Resumed, Since, TrimmedBy};
use crate::id::Term;
use crate::message::Message;
use crate::position::{Offset, Position};

impl History {
    /// Returns where a subscriber starts. `gap` computes the gap, if any, after a position.
    pub(crate) fn resume_from(
        &self,
        since: Since,
        policy: Policy,
        term: Term,
        gap: impl FnOnce(Position) -> Option<Gap>,
    ) -> Resumed {
        let (start, head) = (self.start(), self.head());
        let answer = match since {
            Since::Latest => Answer::Latest,
            Since::Earliest => Answer::Recovered(start.before()),
            Since::Last(count) => {
                let offset = Offset(head.offset.0.saturating_sub(u64::from(count)));
                let from = Position { offset, ..head };
                Answer::Recovered(from.max(start.before()))
            }
            Since::After(from) => gap(from).map_or(Answer::Recovered(from), Answer::Gap),
        };
        Resumed {
            answer,
            start,
            head,
            exists: true,
            policy,
            term,
            last_deletion: 0,
            end: None,
        }
    }

    /// Returns the gap, if any, for a reader at a position of this stream or of a newer one.
    pub fn gap_after(&self, from: Position) -> Option<Gap> {
        if from > self.head() {
            return Some(Gap::new(GapReason::PositionAhead, from, self.head()));
        }
        (from.next() < self.start()).then(|| self.trimmed_after(from))
    }

    /// Returns the `trimmed` gap for a reader at `from`, which is either in this stream and below
    /// its start, or from before the stream began (C27).
    pub fn trimmed_after(&self, from: Position) -> Gap {
        let to = self.start().before();
        let passed = if from.epoch == self.epoch {
            from.offset.0
        } else {
            0
        };
        Gap {
            reason: GapReason::Trimmed(Some(self.trimmed_by.unwrap_or(TrimmedBy::Count))),
            from,
            to,
            missed: Some(to.offset.0.saturating_sub(passed)),
        }
    }

    /// Returns the page for a reader at `after`, which continues after `gap` if there is one.
    pub(crate) fn page(&self, after: Position, gap: Option<Gap>, limit: u32, bytes: u64) -> Page {
        let from = gap.map_or(after, |gap| gap.to);
        Page {
            gap,
            messages: self.read(from.offset, limit as usize, bytes),
            head: self.head(),
            start: self.start(),
            last_deletion: 0,
            trimmed_wall_ms: None,
        }
    }

    /// Returns up to `limit` retained messages after `after`. They total at most `bytes`, except
    /// that the first message is always included.
    pub fn read(&self, after: Offset, limit: usize, bytes: u64) -> Vec<Arc<Message>> {
        let skipped = after.next().0.saturating_sub(self.start().offset.0);
        let place = usize::try_from(skipped).unwrap_or(usize::MAX);
        let mut messages = Vec::new();
        let mut cost = 0;
        for record in self.records(place).take(limit) {
            cost += record.message.content.cost();
            if cost > bytes && !messages.is_empty() {
                break;
            }
            messages.push(Arc::clone(&record.message));
        }
        messages
    }
}
