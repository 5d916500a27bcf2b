//! Tracks which entries of a replica will still be read, so that the cache can evict the others early.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The readers of one replica's log: its state machine and, on a leader, its followers. Clones share
/// the same state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Readers(Arc<Mutex<Vec<Weak<AtomicU64>>>>);

/// The index of the next entry that a reader needs.
#[derive(Debug, Default)]
pub(crate) struct ReadProgress(Arc<AtomicU64>);

impl Readers {
    /// Registers a reader. Its unread entries count as needed until its `ReadProgress` is dropped.
    pub(crate) fn add(&self, reader: &ReadProgress) {
        let mut all = self.0.lock();
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&reader.0));
    }

    /// Returns true if any reader still needs the entry at `index`.
    pub(super) fn need(&self, index: u64) -> bool {
        let all = self.0.lock();
        let mut live = all.iter().filter_map(Weak::upgrade);
        live.any(|next| next.load(Ordering::Relaxed) <= index)
    }

    /// Returns true if every reader has been dropped.
    pub(super) fn is_empty(&self) -> bool {
        !self.need(u64::MAX)
    }
}

impl ReadProgress {
    /// Records that the reader has all entries up to `index`.
    pub(crate) fn pass(&self, index: u64) {
        self.0.store(index.saturating_add(1), Ordering::Relaxed);
    }

    pub(crate) fn next(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
