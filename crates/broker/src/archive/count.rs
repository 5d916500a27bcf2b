//! Counts exactly what the tables of a checkpoint retain, for the disk budget.
//!
//! What cannot be read is not counted, so damage never causes a trim of other messages.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fanfare_core::budget::disk::{File, Kept, Plan, Tally};
use fanfare_core::extent::Extent;
use fanfare_core::shard::Command;
use fanfare_rpc::convert::stored::tables as format;
use fanfare_store::{Access, Kind, Measure, Merge, Record, Table};

use super::job::{Job, STEP_BYTES};
use super::merge::{Fate, Purpose, fate};
use super::read::Extents;
use super::tables::undecodable;
use super::{Archive, Fault, Tables};

struct Count {
    tables: Arc<Tables>,
    rows: Merge,
    live_rows: Measure,
    messages: Merge,
    /// One for each table of messages.
    live_messages: Vec<Measure>,
    extents: Extents,
    /// The key and the extent of the previous message's topic.
    topic: (Vec<u8>, Option<Extent>),
    tally: Tally,
}

impl Count {
    fn add_message(&mut self, Record { key, value }: &Record) -> Result<(), Fault> {
        let (name, stream, offset) = format::split_message_key(key).map_err(undecodable)?;
        if self.topic.0 != name {
            let found = self.extents.find(name)?;
            if let Some((name, head, extent)) = &found {
                self.tally.begin_topic(name, *head, extent);
            }
            self.topic = (name.to_vec(), found.map(|(_, _, extent)| extent));
        }
        let extent = self.topic.1.as_ref();
        let value_len = match fate(extent, (stream, offset), value)? {
            Fate::Keep => value.len(),
            Fate::Erase(header) => header.len(),
            Fate::Drop => return Ok(()),
        };
        let stamp = format::decode_stamp(value).map_err(undecodable)?;
        let is_older = |table: &Arc<Table>| *table.listing().entries.end() < stamp.entry;
        let at = self.tables.messages.partition_point(is_older);
        if let Some(live) = self.live_messages.get_mut(at) {
            self.tally.add(Kept {
                offset,
                stamp,
                bytes: live.add(key, value_len),
                is_deleted: extent.is_some_and(|extent| extent.is_deleted(offset)),
            });
        }
        Ok(())
    }
}

impl Job for Count {
    fn step(&mut self) -> Result<bool, Fault> {
        let mut read = 0;
        while read < STEP_BYTES {
            let (next, is_row) = match self.rows.next() {
                Some(row) => (Some(row), true),
                None => (self.messages.next(), false),
            };
            let next = next.transpose();
            let Some(record) = next.map_err(|error| self.tables.fault(&error))? else {
                return Ok(false);
            };
            read += (record.key.len() + record.value.len()) as u64;
            if !is_row {
                self.add_message(&record)?;
            } else if !record.value.is_empty() {
                self.live_rows.add(&record.key, record.value.len());
            }
        }
        Ok(true)
    }
}

/// The tables that were counted.
pub(crate) struct Counted {
    tables: Arc<Tables>,
    /// One for each table of messages, and then one for all rows.
    files: Vec<File>,
}

impl Archive {
    /// Reads all tables, and decides what brings them within `share`.
    pub(crate) async fn count(self: &Arc<Self>, share: u64) -> Result<(Plan, Counted), Fault> {
        let tables = self.tables();
        let floor = tables.header.paging.as_ref().map_or(0, |all| all.floor);
        let measures = tables.messages.iter().map(|_| Measure::new(Kind::Messages));
        let count = Count {
            tables: Arc::clone(&tables),
            rows: Merge::new(&tables.rows, &[], Access::Uncached),
            live_rows: Measure::new(Kind::Rows),
            messages: Merge::readable(&tables.messages, &[]),
            live_messages: measures.collect(),
            extents: Extents::new(Arc::clone(&tables)),
            topic: (Vec::new(), None),
            tally: Tally::new(share, floor, tables.header.level),
        };
        let count = self.run(count, false).await?;
        let lengths = tables.messages.iter().map(|table| table.listing().length);
        let lengths = lengths.chain([tables.row_bytes()]);
        let measures = count.live_messages.into_iter().chain([count.live_rows]);
        let files = lengths.zip(measures).map(|(length, live)| File {
            length,
            live: live.finish(),
        });
        let files: Vec<File> = files.collect();
        Ok((count.tally.decide(&files), Counted { tables, files }))
    }

    /// Takes note of an entry that is being applied, for [`Self::is_outdated`].
    pub(crate) fn note_entry(&self, index: u64, command: &Command) {
        if matches!(
            command,
            Command::Delete { .. }
                | Command::DeleteMessages { .. }
                | Command::TrimThrough { .. }
                | Command::SetOwn { .. }
                | Command::SetRules(_)
                | Command::Shrink { .. }
                | Command::ShrinkThrough { .. }
                | Command::Cut { .. }
                | Command::Floor(_)
        ) {
            self.freed_at.store(index, Ordering::Relaxed);
        }
    }

    /// Returns true if an entry after the counted checkpoint may have made room.
    pub(crate) fn is_outdated(&self, counted: &Counted) -> bool {
        self.freed_at.load(Ordering::Relaxed) > counted.tables.through.unwrap_or(0)
    }

    /// Rewrites the counted files that a [`Plan::Rewrite`] names.
    pub(crate) async fn rewrite_counted(
        self: &Arc<Self>,
        counted: Counted,
        indexes: Vec<usize>,
    ) -> Result<(), Fault> {
        for at in indexes {
            let _turn = self.storage.merging.lock().await;
            let tables = self.tables();
            let inputs = match counted.tables.messages.get(at) {
                Some(table) if tables.messages.iter().any(|own| Arc::ptr_eq(own, table)) => {
                    std::slice::from_ref(table)
                }
                // A scrub has rewritten it meanwhile.
                Some(_) => continue,
                None => &tables.rows[..],
            };
            let purpose = Purpose::Reclaim(counted.files[at].live);
            match self.rewrite(&tables, inputs, purpose).await {
                // Other tables may be intact, or small enough for the space that is left.
                Ok(()) | Err(Fault::Damaged(_) | Fault::Unavailable(_)) => {}
                Err(fault) => return Err(fault),
            }
        }
        Ok(())
    }
}
