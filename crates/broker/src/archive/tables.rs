//! The set of tables that holds a shard as of one checkpoint, and their list in the checkpoint's
//! first block.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::shard::Header;
use fanfare_host::Disk;
use fanfare_rpc::convert::stored::tables as format;
use fanfare_store::{Error, KeyRange, Kind, Listing, Table};

use super::{Damage, Fault};

/// The tables of a replica. Both `rows` and `messages` are sorted by the entries that their tables
/// cover, and the ranges within each list do not overlap.
#[derive(Clone, Default)]
pub(crate) struct Tables {
    /// The last entry whose results the tables hold, or `None` before the first checkpoint.
    pub(crate) through: Option<u64>,
    /// The shard's header at the entry `through`. The header and the rows together determine which
    /// messages a merge may drop.
    pub(crate) header: Arc<Header>,
    pub(crate) rows: Vec<Arc<Table>>,
    pub(crate) messages: Vec<Arc<Table>>,
    /// The wall-clock time at which the last complete scrub began. Before the first scrub, the
    /// field has the time at which the first table was written.
    pub(crate) scrubbed_wall_ms: u64,
    /// The tables may lack the messages that were trimmed or deleted up to this log entry. The
    /// entry can be later than the checkpoint, if a table was pulled from a replica that had
    /// applied more of the log.
    pub(crate) complete_from: u64,
}

/// Returns the entries that consecutive tables cover.
pub(super) fn entries_of(tables: &[Arc<Table>]) -> RangeInclusive<u64> {
    let first = tables
        .first()
        .map_or(1, |one| *one.listing().entries.start());
    first..=tables.last().map_or(0, |one| *one.listing().entries.end())
}

/// Returns the total length of some tables.
pub(super) fn bytes_of(tables: &[Arc<Table>]) -> u64 {
    tables.iter().map(|table| table.listing().length).sum()
}

impl Tables {
    pub(crate) fn bytes(&self) -> u64 {
        self.row_bytes() + bytes_of(&self.messages)
    }

    pub(crate) fn row_bytes(&self) -> u64 {
        bytes_of(&self.rows)
    }

    /// Returns a set with only the tables of rows that cover entries after `entry`.
    pub(crate) fn rows_after(&self, entry: u64) -> Self {
        let older = (self.rows).partition_point(|table| *table.listing().entries.end() <= entry);
        Self {
            rows: self.rows[older..].to_vec(),
            messages: Vec::new(),
            header: Arc::clone(&self.header),
            ..*self
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.rows.iter().chain(&self.messages)
    }

    /// Returns the table of messages that covers an entry.
    pub(super) fn covering(&self, entry: u64) -> Option<&Arc<Table>> {
        let at = (self.messages).partition_point(|table| *table.listing().entries.end() < entry);
        let table = self.messages.get(at)?;
        table.listing().entries.contains(&entry).then_some(table)
    }

    /// Returns the entry range of the table of messages that covers `entry`. If no table covers the
    /// entry, returns the uncovered range between the neighbouring tables.
    pub(super) fn entries_around(&self, entry: u64) -> RangeInclusive<u64> {
        if let Some(table) = self.covering(entry) {
            return table.listing().entries.clone();
        }
        let at = (self.messages).partition_point(|table| *table.listing().entries.end() < entry);
        let (before, after) = self.messages.split_at(at);
        let first = before
            .last()
            .map_or(0, |last| last.listing().entries.end() + 1);
        let next = after.first().map(|next| next.listing().entries.start() - 1);
        first..=next.unwrap_or(self.through.unwrap_or(entry))
    }

    pub(super) fn replace(
        &mut self,
        kind: Kind,
        (old, entries): (&[Arc<Table>], &RangeInclusive<u64>),
        new: Option<Arc<Table>>,
    ) {
        let tables = match kind {
            Kind::Rows => &mut self.rows,
            Kind::Messages => &mut self.messages,
        };
        let start = tables.partition_point(|one| one.listing().entries.end() < entries.start());
        let end = tables.partition_point(|one| one.listing().entries.start() <= entries.end());
        let addresses = |tables: &[Arc<Table>]| tables.iter().map(Arc::as_ptr).collect::<Vec<_>>();
        if addresses(&tables[start..end]) == addresses(old) {
            tables.splice(start..end, new);
        }
    }

    /// Converts an error from reading a table into a fault. Only a table of this set is reported as
    /// damaged.
    pub(super) fn fault(&self, error: &Error) -> Fault {
        if let Error::NotCached = error {
            return Fault::NotCached;
        }
        let why = error.to_string();
        let Some((path, keys)) = error.damage() else {
            return Fault::Unavailable(why);
        };
        match self.all().find(|table| table.path() == path) {
            Some(table) => damaged(table, keys.clone(), why),
            None => Fault::Unavailable(why),
        }
    }

    /// Encodes the list of these tables, which a checkpoint stores as its first block.
    pub(super) fn block(&self) -> Bytes {
        let listed = |table: &Arc<Table>| {
            let listing = table.listing();
            format::ListedTable {
                number: listing.number,
                id: listing.id,
                length: listing.length,
                hash: Bytes::copy_from_slice(&listing.hash.to_be_bytes()),
                first_entry: *listing.entries.start(),
                last_entry: *listing.entries.end(),
            }
        };
        format::encode(&format::Tables {
            through: self.through,
            rows: self.rows.iter().map(listed).collect(),
            messages: self.messages.iter().map(listed).collect(),
            scrubbed_wall_ms: self.scrubbed_wall_ms,
            complete_from: Some(self.complete_from).filter(|from| Some(*from) > self.through),
        })
    }
}

fn damaged(table: &Table, keys: KeyRange, why: String) -> Fault {
    Fault::Damaged(Damage {
        kind: table.listing().kind,
        entry: *table.listing().entries.start(),
        keys: Some(Box::new(keys)),
        why,
    })
}

/// Returns the fault for a record that has a valid checksum, but cannot be decoded. The fault is
/// not damage: only a bug or a newer release writes such a record, so another replica's copy would
/// be no better.
pub(super) fn undecodable(error: impl std::fmt::Display) -> Fault {
    Fault::Unavailable(format!(
        "a record of the history cannot be decoded: {error}"
    ))
}

/// The decoded first block of a checkpoint, which lists the checkpoint's tables.
pub(super) struct Listed {
    pub(super) through: u64,
    pub(super) tables: Vec<Listing>,
    pub(super) scrubbed_wall_ms: u64,
    complete_from: u64,
}

impl Listed {
    /// Decodes the first block of a snapshot. Returns `None` if the snapshot has no tables.
    pub(super) fn decode(block: &Bytes) -> io::Result<Option<Self>> {
        let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
        let decoded = format::decode_tables(block).map_err(|error| invalid(error.to_string()))?;
        let Some(raw) = decoded else { return Ok(None) };
        let rows = raw.rows.iter().map(|table| (Kind::Rows, table));
        let messages = raw.messages.iter().map(|table| (Kind::Messages, table));
        let tables = rows.chain(messages).map(|(kind, table)| {
            let hash = <[u8; 16]>::try_from(&table.hash[..]);
            Ok(Listing {
                kind,
                number: table.number,
                id: table.id,
                length: table.length,
                hash: u128::from_be_bytes(hash.map_err(|error| invalid(error.to_string()))?),
                entries: table.first_entry..=table.last_entry,
            })
        });
        Ok(Some(Self {
            through: raw.through.unwrap_or_default(),
            tables: tables.collect::<io::Result<_>>()?,
            scrubbed_wall_ms: raw.scrubbed_wall_ms,
            complete_from: raw.complete_from.unwrap_or_default(),
        }))
    }

    /// Builds the checkpoint's set of tables from `tables`, which must be the tables that it lists.
    /// The set has a default header, because the shard's header is restored later.
    pub(super) fn with(&self, tables: Vec<Arc<Table>>) -> Tables {
        let is_rows = |table: &Arc<Table>| table.listing().kind == Kind::Rows;
        let (rows, messages) = tables.into_iter().partition(is_rows);
        Tables {
            through: Some(self.through),
            header: Arc::default(),
            rows,
            messages,
            scrubbed_wall_ms: self.scrubbed_wall_ms,
            complete_from: self.complete_from,
        }
    }
}

/// Reads all tables of a stopped replica, and returns the damaged files with their problems.
/// `first_block` is the first block of the replica's checkpoint, which lists the tables. This
/// blocks.
pub fn verify_tables(
    disk: &Arc<dyn Disk>,
    replica_dir: &Path,
    first_block: &Bytes,
) -> Vec<(PathBuf, String)> {
    let listed = match Listed::decode(first_block) {
        Ok(listed) => listed.map_or_else(Vec::new, |listed| listed.tables),
        Err(error) => return vec![(replica_dir.to_owned(), error.to_string())],
    };
    let problem = |listing| {
        let table = Table::inspect(Arc::clone(disk), replica_dir, listing);
        let error = table.verify().err()?;
        Some((table.path().to_owned(), error.to_string()))
    };
    listed.into_iter().filter_map(problem).collect()
}
