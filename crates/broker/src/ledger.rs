//! Tracks the positions and sizes of a leadership's ephemeral streams. They share the shard's
//! history budget with the stored topics, but do not appear in the replicated state.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use fanfare_core::budget::memory::Held;
use fanfare_core::eviction::{Order, Rank};
use fanfare_core::history::History;
use fanfare_core::leader::Streams;
use fanfare_core::name::TopicName;
use fanfare_core::position::{Offset, Position};
use parking_lot::Mutex;

/// The current bounds and size of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stream {
    pub(crate) start: Position,
    pub(crate) head: Position,
    pub(crate) bytes: u64,
}

impl From<&History> for Stream {
    fn from(history: &History) -> Self {
        Self {
            start: history.start(),
            head: history.head(),
            bytes: history.bytes(),
        }
    }
}

/// The ephemeral streams of one leadership.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    rows: Mutex<Rows>,
}

#[derive(Debug, Default)]
struct Rows {
    total: u64,
    entries: BTreeMap<Owner, Entry>,
    /// The sizes of the streams, for [`Streams::weight`].
    order: Order<Owner>,
    accounts: u64,
    turns: u64,
}

/// A topic and its account number. The number is needed because a topic's next stream may start
/// before the previous one is gone.
type Owner = (TopicName, u64);

/// A stream's account shares its entry, so that it need not search for it after every message.
type Entry = Arc<Mutex<Noted>>;

#[derive(Clone, Copy, Debug)]
struct Noted {
    stream: Stream,
    turn: u64,
}

impl Ledger {
    /// Returns the total size of all streams in bytes.
    pub(crate) fn total(&self) -> u64 {
        self.rows.lock().total
    }

    /// Returns the streams that retain something, sorted by topic.
    pub(crate) fn held(&self) -> Vec<Held> {
        let rows = self.rows.lock();
        let held = rows.entries.iter().filter_map(|((topic, _), entry)| {
            let Noted { stream, turn } = *entry.lock();
            (stream.bytes > 0).then(|| Held {
                topic: topic.clone(),
                bytes: stream.bytes,
                turn,
            })
        });
        held.collect()
    }

    /// Returns the newest stream of a topic.
    pub(crate) fn stream(&self, topic: &TopicName) -> Option<Stream> {
        let keys = (topic.clone(), 0)..=(topic.clone(), u64::MAX);
        self.rows
            .lock()
            .entries
            .range(keys)
            .next_back()
            .map(|(_, entry)| entry.lock().stream)
    }

    /// Returns, in ascending order, up to `limit` names after `after` whose streams have had a
    /// message.
    pub(crate) fn published(&self, after: Option<&TopicName>, limit: usize) -> Vec<TopicName> {
        let after = after.map_or(Bound::Unbounded, |name| {
            Bound::Excluded((name.clone(), u64::MAX))
        });
        let rows = self.rows.lock();
        let streams = rows.entries.range((after, Bound::Unbounded));
        let mut names: Vec<TopicName> = Vec::new();
        for ((name, _), _) in
            streams.filter(|(_, entry)| entry.lock().stream.head.offset > Offset(0))
        {
            if names.last() == Some(name) {
                continue;
            }
            if names.len() == limit {
                break;
            }
            names.push(name.clone());
        }
        names
    }
}

impl Streams for Ledger {
    fn bytes(&self) -> u64 {
        self.total()
    }

    fn weight(&self, share: u64) -> (u32, u64) {
        let rows = self.rows.lock();
        (rows.order.large(share), rows.total)
    }
}

/// One stream's entry in the ledger. Dropping it removes the entry.
#[derive(Debug)]
pub(crate) struct Account {
    ledger: Arc<Ledger>,
    own: Owner,
    noted: Option<Stream>,
    entry: Option<Entry>,
    /// The stream's [`Held::turn`], renewed whenever its oldest message changes.
    turn: u64,
}

impl Account {
    pub(crate) fn new(ledger: Arc<Ledger>, topic: TopicName) -> Self {
        let nth = {
            let mut rows = ledger.rows.lock();
            rows.accounts += 1;
            rows.accounts
        };
        Self {
            ledger,
            own: (topic, nth),
            noted: None,
            entry: None,
            turn: 0,
        }
    }

    /// Records the current state of the stream.
    pub(crate) fn note(&mut self, stream: Stream) {
        if self.noted != Some(stream) {
            self.change(Some(stream));
        }
    }

    fn change(&mut self, stream: Option<Stream>) {
        let bytes = |stream: Option<Stream>| stream.map_or(0, |stream| stream.bytes);
        let rank = |stream: Option<Stream>| {
            let held = stream.filter(|stream| stream.bytes > 0);
            held.map(|Stream { bytes, .. }| Rank { bytes, turn: 0 })
        };
        let before = rank(self.noted);
        let mut rows = self.ledger.rows.lock();
        if before.is_none() || self.noted.map(|old| old.start) != stream.map(|new| new.start) {
            rows.turns += 1;
            self.turn = rows.turns;
        }
        rows.order.change(&self.own, before, rank(stream));
        let others = rows.total.saturating_sub(bytes(self.noted));
        rows.total = others.saturating_add(bytes(stream));
        let turn = self.turn;
        match (stream, &self.entry) {
            (Some(stream), Some(entry)) => *entry.lock() = Noted { stream, turn },
            (Some(stream), None) => {
                let noted = Noted { stream, turn };
                let entry = self.entry.insert(Arc::new(Mutex::new(noted)));
                rows.entries.insert(self.own.clone(), Arc::clone(entry));
            }
            (None, _) => drop(rows.entries.remove(&self.own)),
        }
        drop(rows);
        self.noted = stream;
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.change(None);
    }
}

#[cfg(test)]
mod tests;
