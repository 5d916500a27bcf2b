//! What remains of an unused stream: the point at which it resumes.
//!
//! A remnant is much smaller than a topic, but is enough to tell a returning reader what it missed,
//! if anything.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use crate::end::EndReason;
use crate::gap::TrimmedBy;
use crate::history::History;
use crate::name::TopicName;
use crate::position::{Epoch, Offset};
use crate::secret::Secret;

#[cfg(test)]
mod tests;

/// The point at which a stream without retained messages resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remnant {
    pub epoch: Epoch,
    /// The offset of the next message.
    pub next: Offset,
    /// The hash chain at the head.
    pub chain: u128,
    /// The running time of its last use, in milliseconds. No key was stored after it.
    pub used_ms: u64,
    /// Set if the topic has ended. Requires feature level 11.
    pub end: Option<EndReason>,
}

impl Remnant {
    /// Creates the remnant of a stream that was last used at running time `used_ms`.
    pub(crate) fn of(history: &History, used_ms: u64) -> Self {
        Self {
            epoch: history.epoch(),
            next: history.head().offset.next(),
            chain: history.head_chain(),
            used_ms,
            end: None,
        }
    }

    /// Returns the stream's history, which is empty because all its messages have expired. The log
    /// index of its last message is not kept here: the shard keeps one for all forgotten topics.
    pub(crate) fn history(&self) -> History {
        let by = (self.next > Offset(1)).then_some(TrimmedBy::Age);
        History::resumed(self.epoch, self.next, self.chain, by, 0)
    }
}

/// The xxh3-128 of a secret and a topic name. The secret keeps clients from choosing names that
/// collide. Part of the stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemnantKey(pub u128);

impl RemnantKey {
    fn new(secret: &Secret, topic: &TopicName) -> Self {
        let mut hash = Xxh3::new();
        hash.update(&secret.0);
        hash.update(topic.as_str().as_bytes());
        Self(hash.digest128())
    }
}

/// Remnants by topic name, copied on write. Above [`Remnants::MAX`], the least recently used eighth
/// is evicted.
#[derive(Clone, Debug, Default)]
pub struct Remnants {
    rows: Arc<BTreeMap<RemnantKey, Remnant>>,
}

impl Remnants {
    /// Maximum number of remnants in a shard, which is about 10 MiB.
    pub const MAX: usize = 100_000;

    /// Returns the number of remnants.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns true if there are no remnants.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the remnant of a topic, if it has one.
    pub fn get(&self, secret: &Secret, topic: &TopicName) -> Option<&Remnant> {
        if self.is_empty() {
            return None;
        }
        self.rows.get(&RemnantKey::new(secret, topic))
    }

    /// Removes and returns the remnant of a stream that resumes.
    pub fn take(&mut self, secret: &Secret, topic: &TopicName) -> Option<Remnant> {
        self.get(secret, topic)?;
        Arc::make_mut(&mut self.rows).remove(&RemnantKey::new(secret, topic))
    }

    /// Stores a topic's remnant. Returns the highest epoch of the remnants that this replaced or
    /// evicted.
    pub fn keep(&mut self, secret: &Secret, topic: &TopicName, remnant: Remnant) -> Option<Epoch> {
        let rows = Arc::make_mut(&mut self.rows);
        let before = rows.insert(RemnantKey::new(secret, topic), remnant);
        let before = before.map(|before| before.epoch);
        if rows.len() <= Self::MAX {
            return before;
        }
        let mut ages: Vec<_> = rows.iter().map(|(key, row)| (row.used_ms, *key)).collect();
        let (_, last, _) = ages.select_nth_unstable(Self::MAX / 8);
        let last = *last;
        let mut highest = before;
        rows.retain(|key, row| {
            let stays = (row.used_ms, *key) > last;
            if !stays {
                highest = highest.max(Some(row.epoch));
            }
            stays
        });
        highest
    }

    /// Removes all remnants.
    pub(crate) fn clear(&mut self) {
        self.rows = Arc::default();
    }

    /// Returns up to `limit` remnants after `key`, in key order.
    pub(crate) fn after(
        &self,
        key: Option<RemnantKey>,
        limit: usize,
    ) -> Vec<(RemnantKey, Remnant)> {
        let from = key.map_or(Unbounded, Excluded);
        let rows = self.rows.range((from, Unbounded)).take(limit);
        rows.map(|(key, row)| (*key, *row)).collect()
    }

    /// Adds a remnant from a snapshot. Returns false if it does not sort after all existing ones.
    pub(crate) fn adopt(&mut self, key: RemnantKey, remnant: Remnant) -> bool {
        let last = self.rows.last_key_value();
        let next = last.is_none_or(|(last, _)| *last < key);
        if next {
            Arc::make_mut(&mut self.rows).insert(key, remnant);
        }
        next
    }
}
