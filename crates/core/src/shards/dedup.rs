//! A shard's table of idempotency keys (C10, C11).
//!
//! The table remembers the offset of each keyed message for a window of running time. Rows are
//! looked up by hash and removed in order of expiry.

use std::collections::{BTreeMap, HashMap, VecDeque};

use foldhash::fast::FixedState;
use xxhash_rust::xxh3::Xxh3;

use crate::message::Key;
use crate::name::TopicName;
use crate::position::{Epoch, Offset};
use crate::ring::Ring;
use crate::rule::Rules;
use crate::secret::Secret;

#[cfg(test)]
mod tests;

/// A 128-bit hash of topic, epoch and key, keyed with the shard's secret. Part of the stored
/// format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyHash(pub [u64; 2]);

impl KeyHash {
    /// Computes the xxh3-128 of the secret, the topic's length (u64) and name, the epoch (u64) and
    /// the key.
    pub fn new(secret: &Secret, topic: &TopicName, epoch: Epoch, key: &Key) -> Self {
        let name = topic.as_str().as_bytes();
        let mut hash = Xxh3::new();
        hash.update(&secret.0);
        hash.update(&(name.len() as u64).to_be_bytes());
        hash.update(name);
        hash.update(&epoch.0.to_be_bytes());
        hash.update(key.as_bytes());
        let hash = hash.digest128();
        Self([(hash >> 64) as u64, hash as u64])
    }

    /// Returns true for one in `interval` keys. Publishers lack the secret, so they cannot tell which.
    fn is_sampled(self, interval: u64) -> bool {
        self.0[0].is_multiple_of(interval)
    }
}

/// A key and the offset of its message. A row takes 40 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRow {
    pub hash: KeyHash,
    pub offset: Offset,
    /// The [`Content::hash64`](crate::message::Content::hash64) of the stored message.
    pub content: u64,
    /// The running time at which the message was stored.
    pub time_ms: u64,
}

/// How long the keys of one topic are remembered.
///
/// A rule that lengthens the window applies only to keys stored after the change. The previous
/// window is therefore kept for older keys until they can no longer matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// The window that applied to the last keyed draft, or 0 if there was none.
    pub ms: u64,
    pub narrower: Option<Narrower>,
}

/// An earlier window that was shorter than the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Narrower {
    pub ms: u64,
    /// Keys first sent up to this running time may have been stored, and have expired, under it.
    pub until_ms: u64,
}

impl Window {
    /// Creates the window of a resumed stream, of which only the keys in the table are known. No
    /// key was stored after `used_ms`.
    pub(crate) fn resumed(rules: &Rules, used_ms: u64, now_ms: u64) -> Self {
        let ms = window_ms(rules);
        let narrower = Narrower {
            ms: 0,
            until_ms: used_ms,
        };
        Self {
            ms,
            narrower: (used_ms.saturating_add(ms) > now_ms).then_some(narrower),
        }
    }

    /// Updates the window from the current rules. Call this before checking a keyed draft.
    pub fn observe(&mut self, rules: &Rules, now_ms: u64) {
        let ms = window_ms(rules);
        if self
            .narrower
            .is_some_and(|n| n.until_ms.saturating_add(ms.max(self.ms)) <= now_ms)
        {
            self.narrower = None;
        }
        if self.ms != 0 && ms > self.ms {
            let narrowest = self.narrower.map_or(self.ms, |n| n.ms.min(self.ms));
            self.narrower = Some(Narrower {
                ms: narrowest,
                until_ms: now_ms,
            });
        }
        self.ms = ms;
    }

    /// Returns true if a key that has no row and was first sent `age_ms` ago may have been stored
    /// and have expired since.
    pub fn may_have_expired(&self, age_ms: u64, now_ms: u64) -> bool {
        let narrow = |n: Narrower| age_ms >= n.ms && now_ms.saturating_sub(age_ms) <= n.until_ms;
        age_ms >= self.ms || self.narrower.is_some_and(narrow)
    }
}

/// Returns the window that the rules set, in milliseconds, capped at 49 days.
pub fn window_ms(rules: &Rules) -> u64 {
    let ms = u32::try_from(rules.dedup_age.as_millis()).unwrap_or(u32::MAX);
    u64::from(ms)
}

/// The location of a row: its queue, and its number in that queue.
#[derive(Clone, Copy, Debug)]
struct RowLocation {
    window: u32,
    number: u32,
}

/// The location of each row. A map stops its shard while it grows, so a large table has several.
#[derive(Debug)]
struct Index {
    /// No map is ever iterated, so their order cannot make replicas diverge. The first row creates them.
    maps: Vec<HashMap<KeyHash, RowLocation, FixedState>>,
    map_count: usize,
}

impl Index {
    fn new(map_count: usize) -> Self {
        Self {
            maps: Vec::new(),
            map_count: map_count.max(1),
        }
    }

    fn map_of(&self, hash: KeyHash) -> usize {
        (hash.0[1] % self.map_count as u64) as usize
    }

    fn len(&self) -> usize {
        self.maps.iter().map(HashMap::len).sum()
    }

    fn get(&self, hash: KeyHash) -> Option<&RowLocation> {
        self.maps.get(self.map_of(hash))?.get(&hash)
    }

    fn insert(&mut self, hash: KeyHash, location: RowLocation) {
        let at = self.map_of(hash);
        self.maps.resize_with(self.map_count, HashMap::default);
        self.maps[at].insert(hash, location);
    }

    fn remove(&mut self, hash: KeyHash) {
        let at = self.map_of(hash);
        if let Some(map) = self.maps.get_mut(at) {
            map.remove(&hash);
        }
    }
}

/// The rows stored under one window, oldest first.
#[derive(Clone, Debug, Default)]
struct Queue {
    /// The number of the first row. It wraps around.
    base: u32,
    rows: Ring<KeyRow, 512>,
}

/// A table at its limit knows the topics of about this many rows, or of all if it is smaller.
const SAMPLED_ROWS: usize = 8_192;
/// With fewer sampled rows, nothing is concluded about the rows that a snapshot has restored.
const MIN_SAMPLED_ROWS: usize = 64;
/// Rows of one window that take at most 1/N of the limit are a burst, however fast they arrive.
const BURST_DIVISOR: usize = 8;

/// The table of keys. Its owner refuses keyed drafts while it is full.
#[derive(Debug)]
pub struct Dedup {
    /// The number of rows from which it counts as full, without the reserve.
    limit: usize,
    queues: BTreeMap<u32, Queue>,
    index: Index,
    /// The topics of a random sample of the rows. It is in no snapshot, and affects no entry.
    topics: BTreeMap<KeyHash, TopicName>,
}

impl Default for Dedup {
    fn default() -> Self {
        Self::of(Self::MAX_ROWS)
    }
}

/// A copy of a table's rows, grouped by window in milliseconds.
pub(crate) type FrozenKeys = VecDeque<(u64, Ring<KeyRow, 512>)>;

impl Dedup {
    /// The limit of rows in a shard, which is about 160 MiB with the index. Its reserve adds half.
    /// A shard that is one of few [has more](crate::shard::max_keys).
    pub const MAX_ROWS: usize = 2_000_000;

    /// Creates an empty table with a limit of rows.
    pub fn of(limit: usize) -> Self {
        Self {
            limit,
            topics: BTreeMap::new(),
            queues: BTreeMap::new(),
            index: Index::new(limit.div_ceil(Self::MAX_ROWS)),
        }
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// Returns true if there are no rows.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the row of a key and the milliseconds of running time that remain of its window.
    pub fn find(&self, hash: KeyHash, now_ms: u64) -> Option<(&KeyRow, u64)> {
        let place = self.index.get(hash)?;
        let queue = self.queues.get(&place.window)?;
        let at = place.number.wrapping_sub(queue.base);
        let row = queue.rows.get(usize::try_from(at).ok()?)?;
        let end = row.time_ms.saturating_add(u64::from(place.window));
        Some((row, end.saturating_sub(now_ms)))
    }

    /// Returns true if the table has a row for this key.
    pub fn contains(&self, hash: KeyHash) -> bool {
        self.index.get(hash).is_some()
    }

    /// Adds a row that expires after `window_ms`. Its hash must not be in the table, and rows must
    /// be added in time order.
    pub fn insert(&mut self, window_ms: u64, row: KeyRow) {
        let window = u32::try_from(window_ms).unwrap_or(u32::MAX);
        let queue = self.queues.entry(window).or_default();
        let count = u32::try_from(queue.rows.len()).unwrap_or(u32::MAX);
        let number = queue.base.wrapping_add(count);
        queue.rows.push(row);
        self.index.insert(row.hash, RowLocation { window, number });
    }

    /// Records the topic of a row that has just been inserted, if that row is in the sample.
    pub(crate) fn note_topic(&mut self, hash: KeyHash, topic: &TopicName) {
        if hash.is_sampled(sample_interval(self.limit)) {
            self.topics.insert(hash, topic.clone());
        }
    }

    /// Returns true if the rows of one window arrive fast enough to reach `limit` before they expire.
    /// The rate is that of their newer half, so a few old rows do not hide a flood.
    pub(crate) fn is_filling(&self, limit: usize, now_ms: u64) -> bool {
        self.queues.iter().any(|(window, queue)| {
            let count = queue.rows.len();
            let is_fast = |middle: &KeyRow| {
                let age_ms = now_ms.saturating_sub(middle.time_ms);
                (count as u64 / 2).saturating_mul(u64::from(*window))
                    >= (limit as u64).saturating_mul(age_ms)
            };
            count > limit / BURST_DIVISOR && queue.rows.get(count / 2).is_some_and(is_fast)
        })
    }

    /// Returns the topics of the sample in random order, each with the number of rows that it stands for.
    pub(crate) fn holders(&self) -> impl Iterator<Item = (&str, u64)> {
        let rows = if self.topics.len() >= MIN_SAMPLED_ROWS {
            ((self.len() + self.topics.len() / 2) / self.topics.len()) as u64
        } else {
            sample_interval(self.limit)
        };
        self.topics.values().map(move |name| (name.as_str(), rows))
    }

    /// Removes the rows that have expired at running time `now_ms`.
    pub fn expire(&mut self, now_ms: u64) {
        let (index, topics) = (&mut self.index, &mut self.topics);
        let interval = sample_interval(self.limit);
        self.queues.retain(|window, queue| {
            while let Some(row) = queue.rows.first()
                && expiry(*window, row) <= now_ms
            {
                index.remove(row.hash);
                if row.hash.is_sampled(interval) {
                    topics.remove(&row.hash);
                }
                queue.rows.pop();
                queue.base = queue.base.wrapping_add(1);
            }
            !queue.rows.is_empty()
        });
    }

    /// Returns the running time at which the next row expires.
    pub fn next_expiry(&self) -> Option<u64> {
        let firsts = self
            .queues
            .iter()
            .filter_map(|(window, queue)| queue.rows.first().map(|row| expiry(*window, row)));
        firsts.min()
    }

    pub(crate) fn freeze(&self) -> FrozenKeys {
        let rows = |(window, queue): (&u32, &Queue)| (u64::from(*window), queue.rows.clone());
        self.queues.iter().map(rows).collect()
    }
}

fn sample_interval(limit: usize) -> u64 {
    (limit / SAMPLED_ROWS).max(1) as u64
}

/// Returns when a row is removed. This is a little later than promised, so that neither rounding
/// nor clock drift lets a key appear to be within the window after its row is gone.
fn expiry(window: u32, row: &KeyRow) -> u64 {
    let window = u64::from(window);
    row.time_ms.saturating_add(window + window / 1_000 + 10)
}
