//! What a checkpoint records about each table.

use std::ops::RangeInclusive;

/// The kinds of table. They have the same format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Values that newer tables replace. A lookup tries several tables, so these have filters.
    Rows,
    /// Values that are written once. The reader knows which table has a key.
    Messages,
}

impl Kind {
    pub(crate) fn file_name(self, number: u64) -> String {
        match self {
            Self::Rows => format!("{number:010}.rows"),
            Self::Messages => format!("{number:010}.msgs"),
        }
    }

    /// Returns the number in the name of a table's file, or `None` for any other file.
    pub(crate) fn number_of(file_name: &str) -> Option<u64> {
        let number = file_name.split_once('.')?.0.parse().ok()?;
        let mut kinds = [Self::Rows, Self::Messages].into_iter();
        kinds
            .any(|kind| kind.file_name(number) == file_name)
            .then_some(number)
    }
}

/// Identifies a complete table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    pub kind: Kind,
    /// The number in the file's name.
    pub number: u64,
    /// A random number that is part of every checksum, so that blocks of other files are rejected.
    pub id: u64,
    /// The length of the file in bytes.
    pub length: u64,
    /// The xxh3-128 of the file.
    pub hash: u128,
    /// The indexes of the log entries whose results the table holds.
    pub entries: RangeInclusive<u64>,
}
