//! The book of a run: every observation with its time, and what was acked, for those who wait.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_checker::{Event, Line, Trouble};
use fanfare_core::position::Position;
use fanfare_host::{Clock, RealClock};
use parking_lot::Mutex;

use crate::wire::session::Node;

/// All that was seen, by all clients of the run.
pub struct Book {
    clock: RealClock,
    lines: Mutex<Vec<Line>>,
    /// Highest position acked durable, by topic.
    acked: Mutex<BTreeMap<String, Position>>,
    /// Draft of each payload's hash.
    drafts: Mutex<BTreeMap<String, String>>,
    /// Until when packets of clients were lost on the way to a node, by its edge.
    deaf: Mutex<BTreeMap<String, Duration>>,
    next_op: AtomicU64,
    acks: AtomicU64,
    messages: AtomicU64,
    /// When nothing new is published any more, in nanoseconds of the run.
    end: AtomicU64,
    settle: Duration,
}

impl Book {
    /// An empty book; the run's time begins now. Publishing ends after `length`, and whoever has
    /// not read everything `settle` later never will.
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

    /// Time of the run.
    pub fn now(&self) -> Duration {
        self.clock.now()
    }

    /// The same, as lines have it.
    pub fn nanos(&self) -> u64 {
        nanos(self.now())
    }

    /// Notes that a node's trouble is about to begin, or is over.
    pub fn trouble(&self, node: &Node, what: Trouble, over: bool) {
        let node = node.edge.clone();
        self.note("run", Event::Trouble { node, what, over });
    }

    /// From now on, packets of clients may be lost on the way to a node, or are not any more.
    pub(crate) fn deaf(&self, node: &Node, deaf: bool) {
        let until = if deaf { Duration::MAX } else { self.now() };
        self.deaf.lock().insert(node.edge.clone(), until);
    }

    /// True if that was so at any moment since then.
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

    /// Nothing new is published from now on.
    pub fn close(&self) {
        self.end.fetch_min(nanos(self.now()), Ordering::Relaxed);
    }

    /// When nothing new is published any more.
    pub fn end(&self) -> Duration {
        Duration::from_nanos(self.end.load(Ordering::Relaxed))
    }

    /// When what is still missing is counted as missing.
    pub fn give_up(&self) -> Duration {
        self.end() + self.settle
    }

    /// A number no other sending of the run has.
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

    /// All lines by time; the book is empty afterwards.
    pub fn take(&self) -> Vec<Line> {
        let mut lines = std::mem::take(&mut *self.lines.lock());
        lines.sort_by_key(|line| line.t);
        lines
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
