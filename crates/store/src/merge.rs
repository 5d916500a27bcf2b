//! Reads several tables as one.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use bytes::Bytes;

use crate::cache::Access;
use crate::error::Error;
use crate::scan::{Record, Scan};
use crate::table::Table;

/// An iterator over the records of several tables, in ascending order. Of equal keys, it returns the
/// record of the newest table.
///
/// It ends after an error. It returns no record that an unreadable one could have replaced.
pub struct Merge {
    /// The newest table comes first.
    scans: Vec<Scan>,
    /// The next record of each scan, with the scan's index.
    heads: BinaryHeap<Reverse<(Vec<u8>, usize, Bytes)>>,
    /// The scans whose next record is not in `heads` yet.
    behind: Vec<usize>,
    skips_damage: bool,
}

impl Merge {
    /// Starts at the first key that is at least `from`. `tables` are ordered from oldest to newest.
    pub fn new(tables: &[Arc<Table>], from: &[u8], access: Access) -> Self {
        let newest_first = tables.iter().rev();
        Self {
            scans: newest_first.map(|table| table.scan(from, access)).collect(),
            heads: BinaryHeap::new(),
            behind: (0..tables.len()).collect(),
            skips_damage: false,
        }
    }

    /// Like [`Self::new`], but leaves out the damaged parts of each table without an error.
    pub fn readable(tables: &[Arc<Table>], from: &[u8]) -> Self {
        Self {
            skips_damage: true,
            ..Self::new(tables, from, Access::Uncached)
        }
    }
}

impl Iterator for Merge {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        while let Some(scan) = self.behind.pop() {
            let next = match self.skips_damage {
                true => self.scans[scan].next_readable(),
                false => self.scans[scan].next(),
            };
            match next {
                Some(Ok(Record { key, value })) => self.heads.push(Reverse((key, scan, value))),
                Some(Err(error)) => {
                    self.heads.clear();
                    self.behind.clear();
                    return Some(Err(error));
                }
                None => {}
            }
        }
        let Reverse((key, scan, value)) = self.heads.pop()?;
        self.behind.push(scan);
        while let Some(Reverse((other, older, _))) = self.heads.peek()
            && *other == key
        {
            self.behind.push(*older);
            self.heads.pop();
        }
        Some(Ok(Record { key, value }))
    }
}
