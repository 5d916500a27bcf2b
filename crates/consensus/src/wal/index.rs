//! The in-memory index of the log. It holds each replica's entries, vote, and purged and committed
//! positions.
//!
//! Records are staged here before they are written, so that readers see them immediately. Their
//! disk locations are filled in once they are durable.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fanfare_core::id::Term;

use super::by_index::ByIndex;
use super::cache::Cache;
use super::record::{Found, Freed, Record, RecordKind};
use super::segment::{Place, Segment};
use super::slot::Slot;
use crate::LogPosition;

/// The memory overhead of a replica, excluding its entries.
const REPLICA: usize = 512;
/// The most entries that `Index::bytes_from` looks at, which takes a few microseconds.
const SAMPLED_ENTRIES: u64 = 1_024;

/// One replica's log.
#[derive(Default)]
pub(super) struct ReplicaLog {
    pub(super) slots: ByIndex<Slot>,
    pub(super) purged: Option<LogPosition>,
    pub(super) vote: Option<Bytes>,
    pub(super) committed: Option<LogPosition>,
    /// The locations of the latest durable vote, purge and commit records.
    state: BTreeMap<RecordKind, Place>,
}

impl ReplicaLog {
    /// Returns the locations of all records that the replica still needs.
    fn places(&self) -> impl Iterator<Item = Place> + '_ {
        let entries = self.slots.iter().filter_map(|(_, slot)| slot.place());
        entries.chain(self.state.values().copied())
    }
}

/// An open segment, and the number of its bytes that are still needed.
pub(super) struct SegmentUsage {
    pub(super) segment: Segment,
    pub(super) live: u64,
}

/// The bounds of a replica's log, with its commit position and vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// The last purged entry.
    pub purged: Option<LogPosition>,
    /// The last entry, or `purged` if there is none.
    pub last: Option<LogPosition>,
    pub committed: Option<LogPosition>,
    pub vote: Option<Bytes>,
}

/// The in-memory index of all replicas' logs.
pub(super) struct Index {
    pub(super) replicas: BTreeMap<u64, ReplicaLog>,
    pub(super) segments: BTreeMap<u64, SegmentUsage>,
    /// The size of the live records, keyed by segment number and then by replica.
    holders: BTreeMap<u64, BTreeMap<u64, u64>>,
    /// For each replica, the highest index of an entry that is known to be corrupt on disk.
    bad: BTreeMap<u64, u64>,
    /// The lost replicas, whose records are kept but never read.
    pub(super) lost: BTreeSet<u64>,
    serial: u64,
    /// The memory used by `ReplicaLog::slots` of all replicas, in bytes.
    slots: usize,
    pub(super) cache: Cache,
}

impl Index {
    pub(super) fn new(cache_limit: usize) -> Self {
        Self {
            replicas: BTreeMap::new(),
            segments: BTreeMap::new(),
            holders: BTreeMap::new(),
            bad: BTreeMap::new(),
            lost: BTreeSet::new(),
            serial: 0,
            slots: 0,
            cache: Cache::new(cache_limit),
        }
    }

    /// Makes records visible to readers before they are written. They must be staged in write
    /// order.
    pub(super) fn stage(&mut self, replica: u64, records: &mut [Record]) {
        for record in records {
            self.serial += 1;
            record.serial = self.serial;
            record.freed = self.take_effect(replica, record);
            if record.kind == RecordKind::Entry {
                let entry = (record.form, record.payload.clone(), record.parsed.take());
                self.cache
                    .insert(replica, record.index, record.serial, entry);
            }
        }
        self.evict();
    }

    /// Evicts the oldest cached payloads that are already on disk.
    fn evict(&mut self) {
        let replicas = &self.replicas;
        self.cache.evict(|replica, index| {
            let slot = replicas.get(&replica).and_then(|log| log.slots.get(index));
            slot.is_none_or(|slot| slot.place().is_some())
        });
    }

    /// Applies `record` to a replica's log, and returns the disk space that it makes obsolete.
    fn take_effect(&mut self, replica: u64, record: &Record) -> Freed {
        let position = LogPosition {
            term: Term(record.term),
            index: record.index,
        };
        let mut freed = Freed::default();
        if record.kind == RecordKind::Removal {
            self.cache.cut(replica, 0);
            self.bad.remove(&replica);
            self.lost.remove(&replica);
            if let Some(log) = self.replicas.remove(&replica) {
                self.slots -= log.slots.memory();
                log.places().for_each(|place| freed.add(place));
            }
            return freed;
        }
        let log = self.replicas.entry(replica).or_default();
        self.slots -= log.slots.memory();
        let mut dead = |slot: Slot| slot.place().into_iter().for_each(|place| freed.add(place));
        match record.kind {
            RecordKind::Mark | RecordKind::Removal | RecordKind::Roster => {}
            RecordKind::Entry => {
                let slot = Slot::staged(record.term, record.serial);
                let before = log.slots.insert(record.index, slot);
                before.into_iter().for_each(dead);
            }
            RecordKind::Truncation => {
                self.cache.cut(replica, record.index);
                log.slots.cut(record.index, &mut dead);
            }
            RecordKind::Purge => {
                log.purged = log.purged.max(Some(position));
                self.cache.purge(replica, record.index);
                log.slots.purge(record.index, &mut dead);
            }
            RecordKind::Vote => log.vote = Some(record.payload.clone()),
            RecordKind::Committed => {
                log.committed = (record.form != 0).then_some(position);
            }
        }
        self.slots += log.slots.memory();
        freed
    }

    /// Stores the locations of records that are now durable, and releases the space that they made
    /// obsolete.
    pub(super) fn settle(&mut self, written: &[(u64, &Record, Place)]) {
        for (replica, record, place) in written {
            for (segment, bytes) in record.freed.iter() {
                self.release(*replica, segment, bytes);
            }
            let Some(log) = self.replicas.get_mut(replica) else {
                continue;
            };
            let before = match record.kind {
                RecordKind::Entry => {
                    let slot = log.slots.get_mut(record.index);
                    let Some(slot) = slot.filter(|slot| slot.waits_for(record)) else {
                        continue;
                    };
                    let before = slot.place();
                    *slot = Slot::written(record.term, *place);
                    before
                }
                RecordKind::Vote | RecordKind::Purge | RecordKind::Committed => {
                    log.state.insert(record.kind, *place)
                }
                RecordKind::Mark
                | RecordKind::Truncation
                | RecordKind::Removal
                | RecordKind::Roster => continue,
            };
            if let Some(used) = self.segments.get_mut(&place.segment) {
                used.live += u64::from(place.size);
                let held = self.holders.entry(place.segment).or_default();
                *held.entry(*replica).or_default() += u64::from(place.size);
            }
            if let Some(dead) = before {
                self.release(*replica, dead.segment, u64::from(dead.size));
            }
        }
        self.evict();
    }

    /// Records that `replica` no longer needs `bytes` of `segment`.
    fn release(&mut self, replica: u64, segment: u64, bytes: u64) {
        if let Some(used) = self.segments.get_mut(&segment) {
            used.live = used.live.saturating_sub(bytes);
        }
        if let Some(held) = self.holders.get_mut(&segment)
            && let Some(held) = held.get_mut(&replica)
        {
            *held = held.saturating_sub(bytes);
        }
    }

    /// Drops the records of lost replicas, so that their segments can be deleted when the log is
    /// over budget.
    pub(super) fn drop_lost(&mut self) {
        for replica in std::mem::take(&mut self.lost) {
            let removal = Record::new(RecordKind::Removal, 0, 0);
            let freed = self.take_effect(replica, &removal);
            for (segment, bytes) in freed.iter() {
                self.release(replica, segment, bytes);
            }
        }
    }

    /// Adds a segment to the index.
    pub(super) fn begin(&mut self, segment: Segment) {
        let used = SegmentUsage { segment, live: 0 };
        self.segments.insert(used.segment.number, used);
    }

    /// Removes a deleted segment from the index. Returns the segment so that the caller can close
    /// its file, which is slow, after releasing the index's lock.
    pub(super) fn forget(&mut self, segment: u64) -> Option<Segment> {
        self.holders.remove(&segment);
        self.segments.remove(&segment).map(|used| used.segment)
    }

    /// Returns the live bytes and the total size of all segments.
    pub(super) fn bytes(&self) -> (u64, u64) {
        let used = self.segments.values();
        used.fold((0, 0), |(live, all), used| {
            (live + used.live, all + used.segment.bytes)
        })
    }

    /// Returns the replica with the most live bytes in the oldest segment, or `None` if there is
    /// only one segment.
    pub(super) fn oldest_holder(&self) -> Option<u64> {
        let (oldest, _) = self.segments.first_key_value()?;
        let held = self.holders.get(oldest);
        let held = held.filter(|_| self.segments.len() > 1)?.iter();
        let largest = held.max_by_key(|(_, bytes)| **bytes)?;
        (*largest.1 > 0).then_some(*largest.0)
    }

    /// Returns the memory used by the index and by the entry cache.
    pub(super) fn memory(&self) -> (usize, usize) {
        let index = self.slots + self.replicas.len() * REPLICA;
        (index, self.cache.memory())
    }

    /// Returns true if the replica takes at least as much memory in the index as the average replica.
    pub(super) fn uses_average_share(&self, replica: u64) -> bool {
        let own = self.replicas.get(&replica).map(|log| log.slots.memory());
        own.is_some_and(|own| own * self.replicas.len() >= self.slots)
    }

    /// Returns the last entry of each term in `from..=to`. Terms never decrease, which allows a
    /// binary search.
    pub(super) fn ends_of_terms(&self, replica: u64, from: u64, to: u64) -> Vec<LogPosition> {
        let Some(log) = self.replicas.get(&replica) else {
            return Vec::new();
        };
        let term = |index| log.slots.get(index).map(|slot| slot.term);
        let mut ends = Vec::new();
        let mut at = from;
        while let Some(of) = term(at).filter(|_| at <= to) {
            // Invariant: the entries in `at..above` have the term `of`, and the entries in
            // `below..=to` do not.
            let (mut above, mut below) = (at + 1, to.saturating_add(1));
            while above < below {
                let middle = above + (below - above) / 2;
                match term(middle) == Some(of) {
                    true => above = middle + 1,
                    false => below = middle,
                }
            }
            let (term, index) = (Term(of), above - 1);
            ends.push(LogPosition { term, index });
            at = above;
        }
        ends
    }

    /// Returns the last entry that can be purged while keeping the newest `keep` bytes of the
    /// entries up to `upto`.
    pub(super) fn last_before(&self, replica: u64, upto: u64, keep: u64) -> Option<u64> {
        let slots = &self.replicas.get(&replica)?.slots;
        let mut kept = 0;
        for (index, slot) in slots.range(0, upto.saturating_add(1)).rev() {
            let size = slot.place().map_or(0, |place| u64::from(place.size));
            if kept + size > keep {
                return Some(index);
            }
            kept += size;
        }
        None
    }

    /// Returns the size of a replica's entries from `from` on. The lock on the index must be short,
    /// so the size of a long range is estimated from its newest entries.
    pub(super) fn bytes_from(&self, replica: u64, from: u64) -> u64 {
        let Some(slots) = self.replicas.get(&replica).map(|log| &log.slots) else {
            return 0;
        };
        let (Some((first, _)), Some((last, _))) = (slots.first(), slots.last()) else {
            return 0;
        };
        let entries = (last + 1).saturating_sub(from.max(first));
        let sampled = entries.min(SAMPLED_ENTRIES);
        let newest = slots.range(last + 1 - sampled, last + 1);
        let places = newest.filter_map(|(_, slot)| slot.place());
        let bytes: u64 = places.map(|place| u64::from(place.size)).sum();
        bytes.saturating_mul(entries) / sampled.max(1)
    }

    /// Adds a record that was read during recovery.
    pub(super) fn replay(&mut self, found: &Found<'_>, place: Place) {
        self.serial += 1;
        // Only a vote's payload is kept. An entry's payload is read from disk on demand.
        let payload = match found.kind == RecordKind::Vote {
            true => Bytes::copy_from_slice(found.payload),
            false => Bytes::new(),
        };
        let mut record = Record {
            form: found.form,
            payload,
            serial: self.serial,
            ..Record::new(found.kind, found.term, found.index)
        };
        record.freed = self.take_effect(found.replica, &record);
        self.settle(&[(found.replica, &record, place)]);
    }

    /// Records that an entry is corrupt on disk.
    pub(super) fn note_bad(&mut self, replica: u64, index: u64) {
        let last = self.bad.entry(replica).or_default();
        *last = index.max(*last);
    }

    /// Returns the replica's last corrupt entry, unless it has been removed from the log.
    pub(super) fn last_bad(&self, replica: u64) -> Option<u64> {
        let last = *self.bad.get(&replica)?;
        let log = self.replicas.get(&replica)?;
        log.slots.get(last).is_some().then_some(last)
    }

    /// Rebuilds the unreadable record at `place` from memory. If the record is an entry that is not
    /// cached, notes that the entry is corrupt and returns `None`.
    pub(super) fn rebuild_from_memory(&mut self, replica: u64, place: Place) -> Option<Record> {
        let log = self.replicas.get(&replica)?;
        if let Some((kind, _)) = log.state.iter().find(|(_, at)| **at == place) {
            return match kind {
                RecordKind::Vote => log.vote.clone().map(Record::vote),
                RecordKind::Purge => {
                    let drop = |at: LogPosition| Record::new(*kind, at.term.0, at.index);
                    log.purged.map(drop)
                }
                RecordKind::Committed => Some(Record::committed(log.committed)),
                // This arm is never reached, because `log.state` tracks only vote, purge and commit
                // records.
                RecordKind::Mark
                | RecordKind::Entry
                | RecordKind::Truncation
                | RecordKind::Removal
                | RecordKind::Roster => None,
            };
        }
        let is_there = |(_, slot): &(u64, &Slot)| slot.place() == Some(place);
        let found = log.slots.iter().find(is_there);
        let (index, slot) = found.map(|(index, slot)| (index, *slot))?;
        let cached = self.cache.get(replica, index);
        let entry =
            cached.map(|entry| Record::entry(slot.term, index, entry.form, entry.payload.clone()));
        if entry.is_none() {
            self.note_bad(replica, index);
        }
        entry
    }

    /// Returns the replica and location of each live record in `segment`, so that the records can
    /// be copied to the end of the log.
    pub(super) fn live_in(&self, segment: u64) -> Vec<(u64, Place)> {
        let held = self.holders.get(&segment);
        let needs = |replica: &u64| held.is_some_and(|held| held.get(replica) > Some(&0));
        let logs = self.replicas.iter().filter(|(replica, _)| needs(replica));
        let all = logs.flat_map(|(replica, log)| log.places().map(|at| (*replica, at)));
        all.filter(|(_, at)| at.segment == segment).collect()
    }

    /// Returns the live bytes of each replica.
    pub(super) fn live_of_each(&self) -> BTreeMap<u64, u64> {
        let live = |log: &ReplicaLog| log.places().map(|at| u64::from(at.size)).sum();
        let logs = self.replicas.iter();
        logs.map(|(replica, log)| (*replica, live(log))).collect()
    }

    pub(super) fn extent(&self, replica: u64) -> Extent {
        let known = self.replicas.get(&replica);
        let Some(log) = known.filter(|_| !self.lost.contains(&replica)) else {
            return Extent::default();
        };
        let last = log.slots.last().map(|(index, slot)| LogPosition {
            term: Term(slot.term),
            index,
        });
        Extent {
            purged: log.purged,
            last: last.or(log.purged),
            committed: log.committed,
            vote: log.vote.clone(),
        }
    }
}

#[cfg(test)]
mod tests;
