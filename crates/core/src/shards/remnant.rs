//! What remains of an unused stream: the point at which it resumes.
//!
//! A remnant is much smaller than a topic, but is enough to tell a returning reader what it missed,
//! if anything.
//!
//! Remnants have no names, so a pattern cannot find them. Deleting by a pattern instead stores a *mark*
//! under the pattern's own key, which hides the matching remnants that were last used before it. Those
//! are older, so none of them outlasts the mark.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use crate::end::EndReason;
use crate::gap::TrimmedBy;
use crate::history::History;
use crate::name::{TopicName, TopicPattern};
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
        Self::of_parts(secret, topic.as_str(), "")
    }

    fn of_parts(secret: &Secret, start: &str, end: &str) -> Self {
        let mut hash = Xxh3::new();
        hash.update(&secret.0);
        hash.update(start.as_bytes());
        hash.update(end.as_bytes());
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
        self.stored(secret, topic)
            .filter(|remnant| !self.is_deleted(secret, topic, remnant))
    }

    /// Returns the epoch after a topic's stream, if a pattern has deleted its remnant.
    pub(crate) fn ended(&self, secret: &Secret, topic: &TopicName) -> Option<Epoch> {
        let remnant = self.stored(secret, topic)?;
        self.is_deleted(secret, topic, remnant)
            .then_some(Epoch(remnant.epoch.0.saturating_add(1)))
    }

    fn is_deleted(&self, secret: &Secret, topic: &TopicName, remnant: &Remnant) -> bool {
        let name = topic.as_str();
        let is_marked = |prefix, wildcard| {
            let mark = self
                .rows
                .get(&RemnantKey::of_parts(secret, prefix, wildcard));
            mark.is_some_and(|mark| remnant.used_ms < mark.used_ms)
        };
        let root = (!topic.is_system()).then_some(0);
        let mut starts = root
            .into_iter()
            .chain(name.match_indices('.').map(|(at, _)| at + 1));
        starts.any(|at| {
            let (prefix, rest) = name.split_at(at);
            is_marked(prefix, ">") || (!rest.contains('.') && is_marked(prefix, "*"))
        })
    }

    fn stored(&self, secret: &Secret, topic: &TopicName) -> Option<&Remnant> {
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
        self.insert(RemnantKey::new(secret, topic), remnant)
    }

    /// Deletes the remnants of a pattern whose only wildcard is its last segment. Returns the same as
    /// [`Self::keep`].
    pub(crate) fn delete(
        &mut self,
        secret: &Secret,
        pattern: &TopicPattern,
        now_ms: u64,
    ) -> Option<Epoch> {
        // Without a wildcard, the mark would be taken for that topic's remnant.
        if self.is_empty() || pattern.topic().is_some() {
            return None;
        }
        let mark = Remnant {
            epoch: Epoch(1),
            next: Offset(1),
            chain: 0,
            used_ms: now_ms,
            end: None,
        };
        self.insert(RemnantKey::of_parts(secret, pattern.as_str(), ""), mark)
    }

    fn insert(&mut self, key: RemnantKey, remnant: Remnant) -> Option<Epoch> {
        let rows = Arc::make_mut(&mut self.rows);
        let before = rows.insert(key, remnant);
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
