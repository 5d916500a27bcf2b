//! The book of a run: every observation with its simulated time, and what was acked, for those who
//! wait for it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_checker::{Event, Line};
use fanfare_core::position::Position;
use parking_lot::Mutex;

use crate::clock::now;

/// All that was seen, by all clients of the run.
#[derive(Default)]
pub struct Book {
    lines: Mutex<Vec<Line>>,
    /// Highest position acked, by topic.
    acked: Mutex<BTreeMap<String, Position>>,
    /// Draft of each payload's hash.
    drafts: Mutex<BTreeMap<String, String>>,
    next_op: AtomicU64,
    acks: AtomicU64,
}

/// A time as observations spell it.
pub fn ns(at: Duration) -> u64 {
    u64::try_from(at.as_nanos()).unwrap_or(u64::MAX)
}

impl Book {
    /// Notes an observation of a client, at the time of its host.
    pub fn note(&self, by: &str, event: Event) {
        self.note_at(now(), by, event);
    }

    /// Notes one that was made between two steps.
    pub fn note_at(&self, at: Duration, by: &str, event: Event) {
        match &event {
            Event::Acked {
                topic,
                epoch,
                offset,
                ..
            } => {
                self.acks.fetch_add(1, Ordering::Relaxed);
                let at = Position::new(*epoch, *offset);
                let mut acked = self.acked.lock();
                let highest = acked.entry(topic.clone()).or_insert(at);
                *highest = (*highest).max(at);
            }
            Event::Publish { draft, hash, .. } => {
                self.drafts.lock().insert(hash.clone(), draft.clone());
            }
            _ => {}
        }
        tracing::trace!(by, ?event, "seen");
        self.lines.lock().push(Line {
            t: ns(at),
            wall: u64::try_from(at.as_millis()).unwrap_or(u64::MAX),
            by: by.to_owned(),
            event,
        });
    }

    /// A number that nothing else of the run has.
    pub fn op(&self) -> u64 {
        self.next_op.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Acks so far.
    pub fn acks(&self) -> u64 {
        self.acks.load(Ordering::Relaxed)
    }

    /// True if a follower was told that a member has left.
    pub fn saw_a_departure(&self) -> bool {
        let says_so = |line: &Line| matches!(&line.event, Event::Change { roll, .. } if !roll.left.is_empty());
        self.lines.lock().iter().any(says_so)
    }

    /// The highest acked position of a topic.
    pub fn acked(&self, topic: &str) -> Option<Position> {
        self.acked.lock().get(topic).copied()
    }

    /// The draft with this payload hash; empty if nobody published it.
    pub fn draft(&self, hash: &str) -> String {
        self.drafts.lock().get(hash).cloned().unwrap_or_default()
    }

    /// All lines by time; the book has none afterwards.
    pub fn take(&self) -> Vec<Line> {
        let mut lines = std::mem::take(&mut *self.lines.lock());
        lines.sort_by_key(|line| line.t);
        lines
    }
}
