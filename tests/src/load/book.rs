//! The book of a run: every observation with its timestamp, and the acked positions to wait for.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_checker::{Event, Line, Trouble};
use fanfare_core::position::Position;
use fanfare_host::{Clock, RealClock};
use parking_lot::Mutex;

use crate::wire::session::Node;

/// The observations of all clients of a run.
pub struct Book {
    clock: RealClock,
    lines: Mutex<Vec<Line>>,
    /// Highest position acked durable, by topic.
    acked: Mutex<BTreeMap<String, Position>>,
    /// Draft of each payload's hash.
    drafts: Mutex<BTreeMap<String, String>>,
    /// By edge address, the time until which client packets to that node may have been lost.
    deaf: Mutex<BTreeMap<String, Duration>>,
    next_op: AtomicU64,
    acks: AtomicU64,
    messages: AtomicU64,
    /// When publishing ends, in nanoseconds since the start of the run.
    end: AtomicU64,
    settle: Duration,
}

impl Book {
    /// Creates an empty book and starts the run's clock. Publishing ends after `length`, and
    /// subscribers then have `settle` to catch up.
    pub fn new(length: Duration, settle: Duration) -> Self {
        let clock = RealClock::new();
        let end = AtomicU64::new(nanos(clock.now() + length));
        Self {
            clock,
            lines: Mutex::default(),
            acked: Mutex::default(),
            drafts: Mutex::default(),
            deaf: Mutex::default(),
            next_op: AtomicU64::new(1),
            acks: AtomicU64::new(0),
            messages: AtomicU64::new(0),
            end,
            settle,
        }
    }

    /// Returns the time since the start of the run.
    pub fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Returns `now` in nanoseconds, as used in lines.
    pub fn nanos(&self) -> u64 {
        nanos(self.now())
    }

    /// Records that a fault on a node is about to begin, or has ended.
    pub fn trouble(&self, node: &Node, what: Trouble, over: bool) {
        let node = node.edge.clone();
        self.note("run", Event::Trouble { node, what, over });
    }

    /// Records whether client packets to a node may be lost from now on.
    pub(crate) fn deaf(&self, node: &Node, deaf: bool) {
        let until = if deaf { Duration::MAX } else { self.now() };
        self.deaf.lock().insert(node.edge.clone(), until);
    }

    /// Returns true if client packets to a node may have been lost at any time after `since`.
    pub(crate) fn was_deaf(&self, node: &Node, since: Duration) -> bool {
        let deaf = self.deaf.lock();
        deaf.get(&node.edge).is_some_and(|until| *until >= since)
    }

    /// Notes an observation.
    pub fn note(&self, by: &str, event: Event) {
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
            Event::Message { .. } => {
                self.messages.fetch_add(1, Ordering::Relaxed);
            }
            Event::Publish { draft, hash, .. } => {
                self.drafts.lock().insert(hash.clone(), draft.clone());
            }
            _ => {}
        }
        let line = Line {
            t: self.nanos(),
            wall: self.clock.wall_ms(),
            by: by.to_owned(),
            event,
        };
        self.lines.lock().push(line);
    }

    /// Ends publishing now.
    pub fn close(&self) {
        self.end.fetch_min(nanos(self.now()), Ordering::Relaxed);
    }

    /// Returns the time at which publishing ends.
    pub fn end(&self) -> Duration {
        Duration::from_nanos(self.end.load(Ordering::Relaxed))
    }

    /// Returns the deadline after which undelivered messages count as missing.
    pub fn give_up(&self) -> Duration {
        self.end() + self.settle
    }

    /// Returns a unique id for a publish attempt.
    pub fn op(&self) -> u64 {
        self.next_op.fetch_add(1, Ordering::Relaxed)
    }

    /// Acks and messages so far.
    pub fn counts(&self) -> (u64, u64) {
        (
            self.acks.load(Ordering::Relaxed),
            self.messages.load(Ordering::Relaxed),
        )
    }

    /// The highest acked position of a topic.
    pub fn acked(&self, topic: &str) -> Option<Position> {
        self.acked.lock().get(topic).copied()
    }

    /// The draft with this payload hash; empty if nobody published it.
    pub fn draft(&self, hash: &str) -> String {
        self.drafts.lock().get(hash).cloned().unwrap_or_default()
    }

    /// Copies of the lines from the `n`-th on, in the order in which they were written.
    pub fn since(&self, n: usize) -> Vec<Line> {
        self.lines.lock().get(n..).unwrap_or_default().to_vec()
    }

    /// Removes and returns all lines, sorted by time.
    pub fn take(&self) -> Vec<Line> {
        let mut lines = std::mem::take(&mut *self.lines.lock());
        lines.sort_by_key(|line| line.t);
        lines
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
