//! Finds records through the two levels of a table's index.
//!
//! Each index record has the last key of the block that it points to.

use std::sync::Arc;

use bytes::Bytes;

use crate::block::{Cursor, Malformed};
use crate::cache::Access;
use crate::error::{Error, KeyRange};
use crate::filter;
use crate::format::Pointer;
use crate::table::Table;

/// A key and its value. The value keeps its block alive, so copy it if it is kept for long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    pub value: Bytes,
}

/// A block that is being read, and the keys that it covers.
#[derive(Default)]
struct Level {
    cursor: Cursor,
    keys: KeyRange,
}

/// An index record.
struct Child {
    block: Pointer,
    /// Only the root of a table with filters has these.
    filter: Option<Pointer>,
    keys: KeyRange,
}

impl Level {
    fn root(table: &Table, access: Access) -> Result<Self, Error> {
        Ok(Self {
            cursor: Cursor::new(table.root(access)?.into_owned()),
            keys: KeyRange::default(),
        })
    }

    /// Returns the next child of an index block that may have keys from `from` on.
    fn next_child(&mut self, table: &Table, from: &[u8]) -> Result<Option<Child>, Error> {
        let malformed = |_| table.corrupt("an index is malformed", &self.keys);
        self.cursor.skip_below(from).map_err(malformed)?;
        let after = match self.cursor.key() {
            [] => self.keys.after.clone(),
            previous => Some(previous.to_vec()),
        };
        if !self.cursor.advance().map_err(malformed)? {
            return self.check_end(table).map(|()| None);
        }
        let value = self.cursor.value();
        let mut value = &value[..];
        let block = Pointer::decode(&mut value).ok_or(Malformed);
        let through = Some(self.cursor.key().to_vec());
        Ok(Some(Child {
            block: block.map_err(malformed)?,
            filter: Pointer::decode(&mut value),
            keys: KeyRange { after, through },
        }))
    }

    /// Returns the next record of a data block whose key is at least `from`.
    fn next_record(&mut self, table: &Table, from: &[u8]) -> Result<Option<Record>, Error> {
        let malformed = |_| table.corrupt("a block is malformed", &self.keys);
        self.cursor.skip_below(from).map_err(malformed)?;
        if !self.cursor.advance().map_err(malformed)? {
            return self.check_end(table).map(|()| None);
        }
        let (key, value) = (self.cursor.key().to_vec(), self.cursor.value());
        Ok(Some(Record { key, value }))
    }

    /// Checks that an exhausted block has ended with the key that its index promised.
    fn check_end(&self, table: &Table) -> Result<(), Error> {
        match &self.keys.through {
            Some(last) if last != self.cursor.key() => {
                Err(table.corrupt("a block differs from its index", &self.keys))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl Child {
    fn load(self, table: &Table, access: Access) -> Result<Level, Error> {
        Ok(Level {
            cursor: Cursor::new(table.block(self.block, access, &self.keys)?),
            keys: self.keys,
        })
    }
}

impl Table {
    /// Like [`Self::get`], but tracks the keys of each block, which an error has to name.
    pub(crate) fn get_with_ranges(
        &self,
        key: &[u8],
        access: Access,
    ) -> Result<Option<Bytes>, Error> {
        let Some(index) = Level::root(self, access)?.next_child(self, key)? else {
            return Ok(None);
        };
        if let Some(filter) = index.filter {
            let filter = self.block(filter, access, &index.keys)?;
            if !filter::may_contain(&filter, filter::hash(key)) {
                return Ok(None);
            }
        }
        let Some(data) = index.load(self, access)?.next_child(self, key)? else {
            return Ok(None);
        };
        let record = data.load(self, access)?.next_record(self, key)?;
        Ok(record.and_then(|record| (record.key == key).then_some(record.value)))
    }

    /// Returns the records at up to `count` places that are spread over the table's bytes, so a
    /// large record may be returned several times. This reads the whole index from the disk.
    pub fn sample(&self, count: u64) -> Result<Vec<Record>, Error> {
        let access = Access::Uncached;
        let spacing = self.listing().length / count.max(1);
        // At equal distances, all places could hit the same part of a layout that repeats.
        let places = (0..count).map(|n| n * spacing + spacing * (n * 618 % 1_000) / 1_000);
        let mut places = places.peekable();
        let (mut root, mut records) = (Level::root(self, access)?, Vec::new());
        while let Some(index) = root.next_child(self, &[])? {
            let mut index = index.load(self, access)?;
            while let Some(data) = index.next_child(self, &[])? {
                let start = data.block.offset;
                let end = start + u64::from(data.block.len);
                if places.peek().is_none_or(|place| *place >= end) {
                    continue;
                }
                let mut data = data.load(self, access)?;
                while let Some(record) = data.next_record(self, &[])? {
                    let end = start + data.cursor.end() as u64;
                    while places.next_if(|place| *place < end).is_some() {
                        records.push(record.clone());
                    }
                }
            }
        }
        Ok(records)
    }

    /// Iterates over the records whose keys are at least `from`, in ascending order.
    pub fn scan(self: &Arc<Self>, from: &[u8], access: Access) -> Scan {
        Scan {
            table: Arc::clone(self),
            from: from.to_vec(),
            access,
            root: None,
            index: Level::default(),
            data: Level::default(),
            has_failed: false,
        }
    }
}

/// An iterator over the records of a table. It reads a block only when it needs its first record.
///
/// It ends after an error, so that a caller cannot skip records by accident.
pub struct Scan {
    table: Arc<Table>,
    from: Vec<u8>,
    access: Access,
    root: Option<Level>,
    index: Level,
    data: Level,
    has_failed: bool,
}

impl Scan {
    /// Like [`Iterator::next`], but continues after damage. Other errors still end the scan.
    pub(crate) fn next_readable(&mut self) -> Option<Result<Record, Error>> {
        loop {
            let next = self.next()?;
            let Some((_, lost)) = next.as_ref().err().and_then(Error::damage) else {
                return Some(next);
            };
            let after = [&lost.through.as_ref()?[..], &[0]].concat();
            *self = self.table.scan(&after, self.access);
        }
    }

    fn try_next(&mut self) -> Result<Option<Record>, Error> {
        let (table, from, access) = (&*self.table, &self.from[..], self.access);
        let root = match &mut self.root {
            Some(root) => root,
            None => self.root.insert(Level::root(table, access)?),
        };
        loop {
            if let Some(record) = self.data.next_record(table, from)? {
                return Ok(Some(record));
            } else if let Some(data) = self.index.next_child(table, from)? {
                self.data = data.load(table, access)?;
            } else if let Some(index) = root.next_child(table, from)? {
                self.index = index.load(table, access)?;
            } else {
                return Ok(None);
            }
        }
    }
}

impl Iterator for Scan {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let next = self.try_next();
        self.has_failed = next.is_err();
        next.transpose()
    }
}
