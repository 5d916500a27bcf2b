//! The leader's side of attachments: which edges listen to a topic, at which position, and which
//! part of each batch they are sent.
//!
//! The send queue of a link is in `send_queue`. The caller passes in the state of the topic.

mod send_queue;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::gap::{Page, Resumed};
use crate::link::{AttachId, Attached, Ended, Live, Run};
use crate::message::Message;
use crate::position::Position;

pub use send_queue::{Pushed, SendQueue};

/// Identifies a delivery link of this node. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// One attachment of one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Listener {
    pub link: LinkId,
    pub id: AttachId,
}

/// A message for one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    Run(Listener, Run),
    /// The attachment has ended.
    Ended(Listener, Ended),
}

/// The listeners of one topic. Each has a position and is sent the messages after it, once and in
/// order, so that nothing is lost or repeated between its catch-up run and later batches.
#[derive(Clone, Debug, Default)]
pub struct Listeners {
    rows: BTreeMap<Listener, Row>,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    at: Position,
    /// True while the first message of a newer stream may follow `at` (C27).
    may_start_stream: bool,
}

impl Listeners {
    /// Maximum number of messages and bytes in the catch-up run of an attachment. An edge that is
    /// further behind reads pages.
    pub const CATCH_UP: (u32, u64) = (Run::MAX_MESSAGES as u32, Run::MAX_BYTES);

    /// Starts an attachment.
    ///
    /// `state` is the topic's response to [`Since::Latest`](crate::gap::Since::Latest). `page`
    /// holds the messages after `after`, read from the same state and limited to
    /// [`Self::CATCH_UP`]. It is not needed if `after` is `None` or the head.
    pub fn attach(
        &mut self,
        listener: Listener,
        after: Option<Position>,
        state: &Resumed,
        page: Option<Page>,
    ) -> Attached {
        let run = match after {
            Some(after) if after != state.head => {
                page.and_then(|page| catch_up(after, state, page))
            }
            Some(_) | None => Some(Run {
                after: state.head,
                messages: Vec::new(),
            }),
        };
        let live = match run {
            Some(run) => {
                let at = run.end();
                let may_start_stream = !state.exists || at.epoch < state.head.epoch;
                self.rows.insert(
                    listener,
                    Row {
                        at,
                        may_start_stream,
                    },
                );
                Live::Yes(run)
            }
            None => {
                self.rows.remove(&listener);
                Live::No
            }
        };
        Attached {
            id: listener.id,
            term: state.term,
            head: state.head,
            start: state.start,
            exists: state.exists,
            policy: state.policy,
            live,
            last_deletion: state.last_deletion,
            end: state.end,
        }
    }

    /// Distributes newly appended messages, which must be contiguous and in order.
    ///
    /// Each listener gets those after its position. If they do not directly follow that position,
    /// the listener is ended as lagging and has to read pages.
    pub fn offer(&mut self, messages: &[Arc<Message>]) -> Vec<Notice> {
        let mut notices = Vec::new();
        self.rows.retain(|listener, row| {
            let seen = messages.partition_point(|message| message.position <= row.at);
            let Some(first) = messages.get(seen) else {
                return true;
            };
            if !row.is_next(first.position) {
                notices.push(Notice::Ended(*listener, Ended::Lagging));
                return false;
            }
            for run in runs(row.at, &messages[seen..]) {
                *row = Row {
                    at: run.end(),
                    may_start_stream: false,
                };
                notices.push(Notice::Run(*listener, run));
            }
            true
        });
        notices
    }

    /// Ends, as lagging, every listener whose next message is below `start` and so no longer
    /// retained.
    pub fn trimmed(&mut self, start: Position) -> Vec<Notice> {
        let mut notices = Vec::new();
        self.rows.retain(|listener, row| {
            let kept = row.may_start_stream || row.at >= start.before();
            if !kept {
                notices.push(Notice::Ended(*listener, Ended::Lagging));
            }
            kept
        });
        notices
    }

    /// Ends all attachments with the same reason.
    pub fn end_all(&mut self, why: &Ended) -> Vec<Notice> {
        let rows = std::mem::take(&mut self.rows);
        rows.into_keys()
            .map(|listener| Notice::Ended(listener, why.clone()))
            .collect()
    }

    /// Removes a listener. Returns false if it was not attached.
    pub fn detach(&mut self, listener: Listener) -> bool {
        self.rows.remove(&listener).is_some()
    }

    /// Removes all listeners of a link.
    pub fn unlink(&mut self, link: LinkId) {
        let first = Listener {
            link,
            id: AttachId(0),
        };
        let last = Listener {
            link,
            id: AttachId(u64::MAX),
        };
        let gone: Vec<_> = self
            .rows
            .range(first..=last)
            .map(|(listener, _)| *listener)
            .collect();
        for listener in gone {
            self.rows.remove(&listener);
        }
    }

    /// Iterates over the listeners in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = Listener> {
        self.rows.keys().copied()
    }

    /// Returns true if there are no listeners.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the number of listeners.
    pub fn len(&self) -> usize {
        self.rows.len()
    }
}

impl Row {
    fn is_next(self, position: Position) -> bool {
        let begins = position.offset.0 == 1 && position.epoch > self.at.epoch;
        position == self.at.next() || (self.may_start_stream && begins)
    }
}

/// Returns the run from `after` to the head, if `after` belongs to this stream and the page covers
/// the whole range.
fn catch_up(after: Position, state: &Resumed, page: Page) -> Option<Run> {
    let last = page.messages.last();
    let reaches = last.map_or(page.head.offset.0 == 0, |last| last.position == state.head);
    let whole = page.gap.is_none() && page.head == state.head;
    let messages = page.messages;
    (whole && reaches && after < state.head).then_some(Run { after, messages })
}

/// Splits the messages that follow `after` into runs that respect the size limits of a [`Run`].
pub fn runs(after: Position, messages: &[Arc<Message>]) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    let mut bytes = 0;
    for message in messages {
        let cost = message.content.cost();
        let last = runs
            .last_mut()
            .filter(|run| run.messages.len() < Run::MAX_MESSAGES && bytes + cost <= Run::MAX_BYTES);
        if let Some(run) = last {
            run.messages.push(Arc::clone(message));
            bytes += cost;
        } else {
            let after = runs.last().map_or(after, Run::end);
            runs.push(Run {
                after,
                messages: vec![Arc::clone(message)],
            });
            bytes = cost;
        }
    }
    runs
}
