//! An in-memory cache of the newest entries of all replicas, which serves the state machines and
//! up-to-date followers. It is bounded by its actual memory use, and evicts the oldest entries
//! first.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::by_index::ByIndex;
use super::record::Parsed;

/// The overhead of a payload in the allocator and in the shared state of `Bytes`.
const SHARED: usize = 64;
/// The overhead of a parsed command, in addition to its own copy of the payload.
const PARSED: usize = 512;

/// A cached entry.
pub(super) struct Cached {
    /// The sequence number that the entry was staged with.
    serial: u64,
    pub(super) form: u8,
    pub(super) payload: Bytes,
    /// The parsed command, which is kept until it is applied.
    parsed: Option<Parsed>,
}

impl Cached {
    fn size(&self) -> usize {
        let parsed = match self.parsed {
            Some(_) => self.payload.len() + PARSED,
            None => 0,
        };
        SHARED + self.payload.len() + parsed
    }
}

/// The cached entries of one replica.
#[derive(Default)]
struct ReplicaCache {
    entries: ByIndex<Cached>,
    /// This replica's key in `Cache::oldest`.
    known: Option<u64>,
}

pub(super) struct Cache {
    replicas: BTreeMap<u64, ReplicaCache>,
    /// The replicas, keyed by the serial of their oldest cached entry.
    oldest: BTreeMap<u64, u64>,
    bytes: usize,
    limit: usize,
}

impl Cache {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            replicas: BTreeMap::new(),
            oldest: BTreeMap::new(),
            bytes: 0,
            limit,
        }
    }

    /// Inserts an entry that was staged as `serial`, which must exceed all earlier serials.
    pub(super) fn insert(
        &mut self,
        replica: u64,
        index: u64,
        serial: u64,
        (form, payload, parsed): (u8, Bytes, Option<Parsed>),
    ) {
        let cached = Cached {
            serial,
            form,
            payload,
            parsed,
        };
        self.replicas.entry(replica).or_default();
        self.change(replica, |entries, bytes| {
            *bytes += cached.size();
            if let Some(before) = entries.insert(index, cached) {
                *bytes -= before.size();
            }
        });
    }

    /// Runs `act` on a replica's entries, and updates the byte count and the eviction order.
    fn change(&mut self, replica: u64, act: impl FnOnce(&mut ByIndex<Cached>, &mut usize)) {
        let Some(recent) = self.replicas.get_mut(&replica) else {
            return;
        };
        self.bytes -= recent.entries.memory();
        act(&mut recent.entries, &mut self.bytes);
        self.bytes += recent.entries.memory();
        let now = recent.entries.first().map(|(_, first)| first.serial);
        if recent.known == now {
            return;
        }
        if let Some(before) = std::mem::replace(&mut recent.known, now) {
            self.oldest.remove(&before);
        }
        match now {
            Some(serial) => drop(self.oldest.insert(serial, replica)),
            None => drop(self.replicas.remove(&replica)),
        }
    }

    pub(super) fn get(&self, replica: u64, index: u64) -> Option<&Cached> {
        self.replicas.get(&replica)?.entries.get(index)
    }

    /// Takes an entry's parsed command in order to apply it. Nothing needs it afterwards.
    pub(super) fn take_parsed(&mut self, replica: u64, index: u64) -> Option<Parsed> {
        let cached = self.replicas.get_mut(&replica)?.entries.get_mut(index)?;
        let before = cached.size();
        let parsed = cached.parsed.take();
        self.bytes -= before - cached.size();
        parsed
    }

    /// Removes a replica's entries at `from` and above.
    pub(super) fn cut(&mut self, replica: u64, from: u64) {
        self.change(replica, |entries, bytes| {
            entries.cut(from, |gone| *bytes -= gone.size());
        });
    }

    /// Removes a replica's entries up to and including `upto`.
    pub(super) fn purge(&mut self, replica: u64, upto: u64) {
        self.change(replica, |entries, bytes| {
            entries.purge(upto, |gone| *bytes -= gone.size());
        });
    }

    /// Evicts the oldest entries until the cache is within its limit. Stops at the first entry that
    /// `is_written` reports is not on disk yet.
    pub(super) fn evict(&mut self, is_written: impl Fn(u64, u64) -> bool) {
        while self.bytes > self.limit {
            let Some((_, &replica)) = self.oldest.first_key_value() else {
                return;
            };
            let recent = self.replicas.get(&replica);
            let first = recent.and_then(|recent| recent.entries.first());
            match first {
                Some((index, _)) if is_written(replica, index) => self.purge(replica, index),
                Some(_) | None => return,
            }
        }
    }

    /// Returns the memory used by the cached entries.
    pub(super) fn memory(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests;
