//! A reader's place in the log of one shard.

use crate::injected::bug;

/// How far the reader of a pattern has come in one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ShardPlace {
    /// Rises with each repair, after which indexes are used again. From feature level 11 it is at
    /// least the repair's time in seconds, so two repairs of the same copy differ in it.
    pub repaired: u32,
    /// The last log entry that the reader has passed.
    pub index: u64,
    /// What a catch-up has to remember about gaps, or 0. Cursors store it, so it is a format: twice
    /// the index of `owed_since`, or one more than twice that of `excused_through`.
    pub note: u64,
}

impl ShardPlace {
    /// Returns the key by which places of one shard are compared.
    pub fn order(self) -> (u32, u64) {
        (self.repaired, self.index)
    }

    /// Returns true if the reader may have passed messages that are gone, and has yet to get their
    /// gap. Only a search has that gap, so it must not continue with live runs.
    pub fn owes_gap(self) -> bool {
        self.owed_since().is_some()
    }

    /// Returns the entry that a replica must have applied to know of the gap that is owed.
    pub fn owed_since(self) -> Option<u64> {
        (self.note != 0 && self.note & 1 == 0).then_some(self.note >> 1)
    }

    /// Returns the entry up to which a gap of the whole pattern has replaced those of its topics.
    pub fn excused_through(self) -> Option<u64> {
        Some(self.note >> 1).filter(|through| self.note & 1 == 1 && *through > self.index)
    }

    pub fn excused(self, through: u64) -> Self {
        let note = (through << 1) | 1;
        Self { note, ..self }
    }

    /// Returns the place of this reader once it has passed `index`.
    pub fn advanced(self, index: u64, owed_since: Option<u64>) -> Self {
        let note = match self.excused_through() {
            Some(through) if through > index => self.note,
            Some(_) => 0,
            // Injected bug: a place forgets that a gap is owed.
            None if bug("B26") => 0,
            None => owed_since.map_or(0, |since| since << 1),
        };
        Self {
            index,
            note,
            ..self
        }
    }
}
