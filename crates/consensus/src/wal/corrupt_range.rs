//! A corrupt byte range in the log.

use std::path::PathBuf;

/// A range of a segment that was durable and is now corrupt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptRange {
    pub path: PathBuf,
    pub segment: u64,
    /// The first corrupt byte. `to` is the next readable byte.
    pub from: u64,
    pub to: u64,
    pub what: String,
}
