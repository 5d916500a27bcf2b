//! The retained messages of one stream, bounded by count, bytes and age, with a hash chain over all
//! messages ever appended. A read returns the next messages or a gap, and never skips silently.

use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use crate::gap::TrimmedBy;
use crate::message::{Content, Message, Meta};
use crate::position::{Epoch, Offset, Position};
use crate::ring::Ring;
use crate::rule::Rules;

mod index;
mod read;
#[cfg(test)]
mod tests;

use index::Index;

/// Returns the xxh3-128 of a payload with seed 0, the chain's input. Part of the stored format.
pub fn payload_hash(payload: &[u8]) -> u128 {
    xxh3_128(payload)
}

/// Returns the chain after `offset`: the xxh3-128 of the previous chain, the offset and the payload
/// hash, each big endian. The chain before offset 1 is 0. Part of the stored format.
pub fn chain_step(before: u128, offset: Offset, payload: u128) -> u128 {
    let mut input = [0; 40];
    input[..16].copy_from_slice(&before.to_be_bytes());
    input[16..24].copy_from_slice(&offset.0.to_be_bytes());
    input[24..].copy_from_slice(&payload.to_be_bytes());
    xxh3_128(&input)
}

/// A retained message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub message: Arc<Message>,
    /// The running time at which it was appended, in milliseconds.
    pub time_ms: u64,
    /// The index of the log entry that appended it, or 0 if the feature level did not record it.
    pub index: u64,
    /// The [`payload_hash`] of its payload, stored as bytes to avoid alignment padding.
    hash: [u8; 16],
}

/// A node holds millions of records, so their size matters.
const _: () = assert!(size_of::<Record>() == 40);

/// How many recent messages are searched for equal metadata, since a few authors often alternate.
const META_LOOKBACK: usize = 8;

impl Record {
    /// Creates the record of a message appended at `time_ms` by the log entry at `index`.
    pub fn new(message: Arc<Message>, time_ms: u64, index: u64) -> Self {
        let hash = payload_hash(&message.content.payload).to_ne_bytes();
        Self {
            message,
            time_ms,
            index,
            hash,
        }
    }

    /// Returns the [`payload_hash`] of the payload as it was appended.
    pub fn hash(&self) -> u128 {
        u128::from_ne_bytes(self.hash)
    }

    fn offset(&self) -> Offset {
        self.message.position.offset
    }

    /// Returns false if the payload no longer matches its hash.
    pub fn is_sound(&self) -> bool {
        payload_hash(&self.message.content.payload) == self.hash()
    }
}

/// The retention limits of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub count: u64,
    /// Measured by [`Content::cost`]. The newest message is kept even if it alone exceeds this.
    pub bytes: u64,
    /// Running time for which a message is kept.
    pub age_ms: u64,
}

impl From<&Rules> for Limits {
    fn from(rules: &Rules) -> Self {
        Self {
            count: rules.retain_count.max(1),
            bytes: rules.retain_bytes,
            age_ms: crate::millis(rules.retain_age),
        }
    }
}

impl Limits {
    /// Returns the limit that `count` messages exceed, if the oldest was appended at `oldest_ms`.
    fn exceeded(&self, oldest_ms: u64, count: u64, bytes: u64, now_ms: u64) -> Option<TrimmedBy> {
        if oldest_ms.saturating_add(self.age_ms) <= now_ms {
            Some(TrimmedBy::Age)
        } else if count > self.count {
            Some(TrimmedBy::Count)
        } else if bytes > self.bytes && count > 1 {
            Some(TrimmedBy::Bytes)
        } else {
            None
        }
    }
}

/// The retained tail of a stream. It is cheap to clone, because chunks of records are shared. It is
/// small while empty, because most topics of a cluster may be.
#[derive(Clone, Debug)]
pub struct History {
    epoch: Epoch,
    next: Offset,
    head_chain: u128,
    retained: Option<Box<Retained>>,
    trimmed_by: Option<TrimmedBy>,
    trimmed: Index,
}

/// The retained records, of which there is at least one.
#[derive(Clone, Debug)]
struct Retained {
    records: Ring<Record, 64>,
    bytes: u64,
    /// The chain before the first record.
    start_chain: u128,
    /// The time of the first record and the metadata of the last. Every append needs both, and the
    /// records are rarely in the CPU's cache.
    oldest_ms: u64,
    newest_meta: Arc<Meta>,
}

impl Retained {
    /// Returns the metadata of a recent message that is the same as `meta`.
    fn same_meta(&self, meta: &Meta) -> Option<&Arc<Meta>> {
        let places = (0..self.records.len()).rev().take(META_LOOKBACK).skip(1);
        let earlier = places.filter_map(|place| self.records.get(place));
        std::iter::once(&self.newest_meta)
            .chain(earlier.map(|record| &record.message.content.meta))
            .find(|recent| recent.is_same(meta))
    }
}

impl History {
    /// Creates a stream without messages.
    pub fn new(epoch: Epoch) -> Self {
        Self {
            epoch,
            next: Offset(1),
            head_chain: 0,
            retained: None,
            trimmed_by: None,
            trimmed: Index::default(),
        }
    }

    /// Creates a stream from a snapshot, without records yet. `start` is the offset of its first
    /// record and `chain` the chain before it. The other arguments describe the last trimmed
    /// message.
    pub(crate) fn resumed(
        epoch: Epoch,
        start: Offset,
        chain: u128,
        trimmed_by: Option<TrimmedBy>,
        trimmed_index: u64,
    ) -> Self {
        Self {
            next: start,
            head_chain: chain,
            trimmed_by,
            trimmed: Index::new(trimmed_index),
            ..Self::new(epoch)
        }
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the position of the newest message. Its offset is 0 before the first message.
    pub fn head(&self) -> Position {
        Position {
            epoch: self.epoch,
            offset: self.next.before(),
        }
    }

    /// Returns the lowest retained position, or the one after the head if nothing is retained.
    pub fn start(&self) -> Position {
        // Counting avoids reading the oldest message, which is rarely in the CPU's cache.
        Position {
            epoch: self.epoch,
            offset: Offset(self.next.0 - self.len() as u64),
        }
    }

    /// Returns the retained bytes, measured by [`Content::cost`].
    pub fn bytes(&self) -> u64 {
        self.retained.as_ref().map_or(0, |retained| retained.bytes)
    }

    /// Returns the number of retained messages.
    pub fn len(&self) -> usize {
        self.retained
            .as_ref()
            .map_or(0, |retained| retained.records.len())
    }

    /// Returns true if nothing is retained.
    pub fn is_empty(&self) -> bool {
        self.retained.is_none()
    }

    /// Returns the running time at which the oldest retained message was appended.
    pub fn oldest_ms(&self) -> Option<u64> {
        self.retained.as_ref().map(|retained| retained.oldest_ms)
    }

    /// Returns the chain up to the position before [`start`](Self::start).
    pub fn start_chain(&self) -> u128 {
        let retained = self.retained.as_ref();
        retained.map_or(self.head_chain, |retained| retained.start_chain)
    }

    /// Returns the chain up to the head.
    pub fn head_chain(&self) -> u128 {
        self.head_chain
    }

    /// Returns false if the retained messages no longer match their hashes or the chain.
    pub fn is_sound(&self) -> bool {
        let mut chain = self.start_chain();
        let sound = self.records(0).all(|record| {
            chain = chain_step(chain, record.offset(), record.hash());
            record.is_sound()
        });
        sound && chain == self.head_chain
    }

    /// Corrupts the oldest payload, for [`Shard::damage`](crate::shard::Shard::damage).
    pub(crate) fn damage(&mut self) {
        let Some(retained) = &mut self.retained else {
            return;
        };
        let mut records: Vec<Record> = retained.records.iter_from(0).cloned().collect();
        if let Some(first) = records.first_mut() {
            let mut message = Message::clone(&first.message);
            message.content.payload = Bytes::from_static(b"damaged");
            first.message = Arc::new(message);
        }
        retained.records = records.into_iter().collect();
    }

    /// Returns the limit that trimmed last. Gaps report it for all older messages too.
    pub fn trimmed_by(&self) -> Option<TrimmedBy> {
        self.trimmed_by
    }

    /// Returns the index of the log entry that appended the newest trimmed message, or 0 if nothing
    /// was trimmed or the index was not recorded.
    pub fn trimmed_index(&self) -> u64 {
        self.trimmed.get()
    }

    /// Returns the index of the log entry that appended the newest message, retained or not.
    pub fn newest_index(&self) -> u64 {
        let last = self
            .retained
            .as_ref()
            .and_then(|retained| retained.records.last());
        last.map_or(self.trimmed_index(), |record| record.index)
    }

    /// Iterates over the retained records, oldest first, skipping the first `skip`.
    pub fn records(&self, skip: usize) -> impl Iterator<Item = &Record> {
        let retained = self.retained.iter();
        retained.flat_map(move |retained| retained.records.iter_from(skip))
    }

    /// Iterates over the retained records of the log entries after `index`.
    pub(crate) fn records_after(&self, index: u64) -> impl Iterator<Item = &Record> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.records(middle).next() {
                Some(record) if record.index <= index => low = middle + 1,
                Some(_) | None => high = middle,
            }
        }
        self.records(low)
    }

    /// Like [`append_by`](Self::append_by), for a stream that has no log.
    pub fn append(&mut self, content: &Content, wall_ms: u64, time_ms: u64) -> Arc<Message> {
        self.append_by(0, content, wall_ms, time_ms)
    }

    /// Appends a message for the log entry at `index`. The payload is copied, because it may be a
    /// slice that keeps a whole frame alive. Metadata equal to a recent message's is shared.
    pub(crate) fn append_by(
        &mut self,
        index: u64,
        content: &Content,
        wall_ms: u64,
        time_ms: u64,
    ) -> Arc<Message> {
        // The name of a value is part of the metadata, so a search for it would seldom succeed.
        let retained = (self.retained.as_ref()).filter(|_| content.meta.action().is_none());
        let same = retained.and_then(|retained| retained.same_meta(&content.meta));
        let meta = Arc::clone(same.unwrap_or(&content.meta));
        let message = Arc::new(Message {
            position: self.head().next(),
            wall_ms,
            content: Content {
                payload: Bytes::copy_from_slice(&content.payload),
                meta,
            },
        });
        let record = Record::new(Arc::clone(&message), time_ms, index);
        let meta = &message.content.meta;
        let begin = || {
            Box::new(Retained {
                records: Ring::default(),
                bytes: 0,
                start_chain: self.head_chain,
                oldest_ms: time_ms,
                newest_meta: Arc::clone(meta),
            })
        };
        let retained = self.retained.get_or_insert_with(begin);
        if !Arc::ptr_eq(&retained.newest_meta, meta) {
            retained.newest_meta = Arc::clone(meta);
        }
        retained.bytes += message.content.cost();
        self.head_chain = chain_step(self.head_chain, self.next, record.hash());
        self.next = self.next.next();
        retained.records.push(record);
        message
    }

    /// Appends a record from a snapshot. Returns false, and does nothing, if it is not the next
    /// one.
    pub(crate) fn adopt(&mut self, record: &Record) -> bool {
        let message = &record.message;
        let next = message.position == self.head().next();
        if next {
            let (index, content) = (record.index, &message.content);
            self.append_by(index, content, message.wall_ms, record.time_ms);
        }
        next
    }

    /// Drops the oldest messages while a limit is exceeded at `now_ms`. Returns the bytes freed.
    pub fn trim(&mut self, limits: Limits, now_ms: u64) -> u64 {
        self.trim_some(limits, now_ms, usize::MAX)
    }

    /// Like [`trim`](Self::trim), but drops at most `max_messages` messages, so a limit may stay
    /// exceeded.
    pub fn trim_some(&mut self, limits: Limits, now_ms: u64, max_messages: usize) -> u64 {
        let mut freed = 0;
        for _ in 0..max_messages {
            let Some(by) = self.exceeded(limits, now_ms) else {
                break;
            };
            freed += self.drop_oldest(by);
        }
        freed
    }

    /// Returns how many messages [`trim`](Self::trim) would drop.
    pub fn excess(&self, limits: Limits, now_ms: u64) -> u64 {
        let (all, mut bytes, mut gone) = (self.len() as u64, self.bytes(), 0);
        for record in self.records(0) {
            let left = all - gone;
            if limits
                .exceeded(record.time_ms, left, bytes, now_ms)
                .is_none()
            {
                break;
            }
            bytes -= record.message.content.cost();
            gone += 1;
        }
        gone
    }

    fn exceeded(&self, limits: Limits, now_ms: u64) -> Option<TrimmedBy> {
        let count = self.len() as u64;
        limits.exceeded(self.oldest_ms()?, count, self.bytes(), now_ms)
    }

    /// Drops messages up to and including `through` for the budget. Returns the bytes freed.
    pub fn cut(&mut self, through: Offset) -> u64 {
        let mut freed = 0;
        while !self.is_empty() && self.start().offset <= through {
            freed += self.drop_oldest(TrimmedBy::Budget);
        }
        freed
    }

    /// Returns the lowest offset at which [`cut`](Self::cut) frees at least `bytes`, or the head if
    /// less is retained. Returns `None` if nothing is retained or `bytes` is 0.
    pub fn cut_point_for(&self, bytes: u64) -> Option<Offset> {
        let mut freed = 0;
        let mut through = None;
        for record in self.records(0) {
            if freed >= bytes {
                break;
            }
            freed += record.message.content.cost();
            through = Some(record.offset());
        }
        through
    }

    /// Drops the oldest message and returns the bytes freed.
    pub(crate) fn drop_oldest(&mut self, by: TrimmedBy) -> u64 {
        let Some(retained) = &mut self.retained else {
            return 0;
        };
        let before = retained.bytes;
        if let Some(record) = retained.records.pop() {
            retained.bytes -= record.message.content.cost();
            retained.start_chain = chain_step(retained.start_chain, record.offset(), record.hash());
            self.trimmed_by = Some(by);
            self.trimmed = Index::new(record.index);
        }
        let freed = before - retained.bytes;
        match retained.records.first() {
            Some(oldest) => retained.oldest_ms = oldest.time_ms,
            None => self.retained = None,
        }
        freed
    }

    /// Moves the stream to a new epoch with the same offsets and messages, as after a data loss.
    pub(crate) fn change_epoch(&mut self, epoch: Epoch) {
        self.epoch = epoch;
        let Some(retained) = &mut self.retained else {
            return;
        };
        let records = std::mem::take(&mut retained.records);
        let restamped = records.iter().map(|record| {
            let mut message = Message::clone(&record.message);
            message.position.epoch = epoch;
            Record {
                message: Arc::new(message),
                ..record.clone()
            }
        });
        retained.records = restamped.collect();
    }
}
