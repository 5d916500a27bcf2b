//! The record of a run: every observation with its simulated time, and the acknowledged positions
//! that clients wait for.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_checker::{Event, Line};
use fanfare_core::position::Position;
use parking_lot::Mutex;

use crate::clock::now;

/// The observations of all clients in a run.
#[derive(Default)]
pub struct Book {
    lines: Mutex<Vec<Line>>,
    /// The highest acknowledged position of each topic.
    acked: Mutex<BTreeMap<String, Position>>,
    /// The draft ID for each payload hash.
    drafts: Mutex<BTreeMap<String, String>>,
    next_op: AtomicU64,
    acks: AtomicU64,
}

/// Converts a time to the nanoseconds that observations use.
pub fn ns(at: Duration) -> u64 {
    u64::try_from(at.as_nanos()).unwrap_or(u64::MAX)
}

impl Book {
    /// Records a client's observation at the current time of its host.
    pub fn note(&self, by: &str, event: Event) {
        self.note_at(now(), by, event);
    }

    /// Records an observation at the given time, for use between simulation steps.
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

    /// Returns a number that is unique within the run.
    pub fn op(&self) -> u64 {
        self.next_op.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Returns the number of acknowledgements so far.
    pub fn acks(&self) -> u64 {
        self.acks.load(Ordering::Relaxed)
    }

    /// Returns whether any subscriber has been notified that a member left.
    pub fn saw_a_departure(&self) -> bool {
        let says_so = |line: &Line| matches!(&line.event, Event::Change { roll, .. } if !roll.left.is_empty());
        self.lines.lock().iter().any(says_so)
    }

    /// Returns the highest acknowledged position of a topic.
    pub fn acked(&self, topic: &str) -> Option<Position> {
        self.acked.lock().get(topic).copied()
    }

    /// Returns the ID of the draft with this payload hash, or an empty string if none was
    /// published.
    pub fn draft(&self, hash: &str) -> String {
        self.drafts.lock().get(hash).cloned().unwrap_or_default()
    }

    /// Removes and returns all observations, sorted by time.
    pub fn take(&self) -> Vec<Line> {
        let mut lines = std::mem::take(&mut *self.lines.lock());
        lines.sort_by_key(|line| line.t);
        lines
    }
}
