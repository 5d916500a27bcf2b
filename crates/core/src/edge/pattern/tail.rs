//! The recent matches of one pattern at an edge.

use std::collections::VecDeque;
use std::time::Duration;

use crate::cursor::{ItemKey, Mark};
use crate::pattern_link::ShardPlace;

/// How long a match stays in the tail. A subscriber that returns later reads pages instead.
const MAX_AGE: Duration = Duration::from_secs(30);

/// A match in the tail.
#[derive(Clone)]
pub(super) struct Cached<T> {
    /// Orders the matches of all shards by their arrival.
    pub(super) serial: u64,
    pub(super) key: ItemKey,
    pub(super) item: T,
    pub(super) cost: u64,
    pub(super) arrived: Duration,
}

/// The part of a tail that belongs to one shard. It has every match after `floor`, up to `head`.
pub(super) struct ShardTail<'a, T> {
    pub(super) floor: ShardPlace,
    pub(super) head: ShardPlace,
    pub(super) items: &'a VecDeque<Cached<T>>,
}

impl<T> ShardTail<'_, T> {
    /// Returns true if a reader at `mark` can continue from the tail.
    pub(super) fn covers(&self, mark: &Mark) -> bool {
        let range = self.floor.order()..=self.head.order();
        !mark.place.owes_gap() && range.contains(&mark.place.order())
    }
}

/// A reported deletion, for which the tail must drop the matches of `shard` up to the entry
/// `through` at the time `due`.
struct Deletion {
    due: Duration,
    shard: usize,
    through: u64,
}

/// One pattern's recent matches. An empty tail stores only a floor for each shard, and needs no
/// update as the logs grow, because all patterns share the heads.
pub(super) struct Tail<T> {
    /// For each shard, the entry after which the tail has every match.
    pub(super) floors: Box<[u64]>,
    /// One queue of matches for each shard. The vector is empty while the tail has no matches.
    pub(super) items: Vec<VecDeque<Cached<T>>>,
    pub(super) bytes: u64,
    deletions: Vec<Deletion>,
}

impl<T> Tail<T> {
    pub(super) fn new(shards: usize) -> Self {
        Self {
            floors: vec![0; shards].into(),
            items: Vec::new(),
            bytes: 0,
            deletions: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, shard: usize, cached: Cached<T>) {
        self.items.resize_with(self.floors.len(), VecDeque::new);
        self.bytes += cached.cost;
        self.items[shard].push_back(cached);
    }

    /// Drops a shard's matches up to an entry.
    pub(super) fn drop_through(&mut self, shard: usize, entry: u64) {
        let Some(items) = self.items.get_mut(shard) else {
            return;
        };
        while let Some(first) = items.front().filter(|first| first.key.0 <= entry) {
            self.floors[shard] = first.key.0;
            self.bytes -= first.cost;
            items.pop_front();
        }
        if items.is_empty() {
            *items = VecDeque::new();
        }
        if self.bytes == 0 {
            (self.items, self.deletions) = (Vec::new(), Vec::new());
        }
    }

    /// Drops a shard's matches, and moves the shard's floor to `at`.
    pub(super) fn restart(&mut self, shard: usize, at: ShardPlace) {
        self.drop_through(shard, u64::MAX);
        self.floors[shard] = at.index;
    }

    /// Drops the oldest matches until the rest are recent and fit into `budget` bytes.
    pub(super) fn trim(&mut self, budget: u64, now: Duration) {
        loop {
            let shards = self.items.iter().enumerate();
            let firsts = shards.filter_map(|(shard, items)| Some((shard, items.front()?)));
            match firsts.min_by_key(|(_, first)| first.serial) {
                Some((shard, first)) if self.bytes > budget || now >= first.arrived + MAX_AGE => {
                    self.drop_through(shard, first.key.0);
                }
                _ => return,
            }
        }
    }

    /// Records that a shard's matches up to an entry must be dropped at `due`, because one of them may
    /// have been deleted (C36).
    pub(super) fn erase(&mut self, shard: usize, through: u64, due: Duration) {
        if (self.items.get(shard)).is_some_and(|items| !items.is_empty()) {
            self.deletions.push(Deletion {
                due,
                shard,
                through,
            });
        }
    }

    pub(super) fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    pub(super) fn apply_deletions(&mut self, now: Duration) {
        for deletion in Vec::from_iter(self.deletions.extract_if(.., |one| one.due <= now)) {
            self.drop_through(deletion.shard, deletion.through);
        }
    }
}
