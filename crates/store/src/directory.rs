//! The tables in one directory: their names, and when their files may be deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use fanfare_host::{Disk, Open, Rng};
use parking_lot::Mutex;

use crate::cache::Cache;
use crate::listing::{Kind, Listing};
use crate::table::{Location, Table};
use crate::writer::Writer;

/// A directory of tables. It may also hold other files, which are left alone.
///
/// A table's file stays while a checkpoint may list it, and while it is being written or read.
pub struct Directory {
    disk: Arc<dyn Disk>,
    cache: Arc<Cache>,
    path: PathBuf,
    files: Mutex<Files>,
    /// The tables of all checkpoints that a restart might find. The lock also keeps checkpoints and
    /// deletions from overlapping.
    listed: Mutex<Vec<Arc<Table>>>,
}

#[derive(Default)]
struct Files {
    last_number: u64,
    /// The files of the writers and tables that may still exist, by number.
    in_use: BTreeMap<u64, Weak<Location>>,
}

impl Directory {
    /// Opens an existing directory, and returns the tables of its last durable checkpoint. All other
    /// tables are deleted. This blocks, but reads no table, so damage is only found later.
    pub fn open(
        disk: Arc<dyn Disk>,
        cache: Arc<Cache>,
        path: &Path,
        checkpoint: &[Listing],
    ) -> io::Result<(Self, Vec<Arc<Table>>)> {
        let directory = Self {
            disk,
            cache,
            path: path.to_owned(),
            files: Mutex::default(),
            listed: Mutex::default(),
        };
        let open = |listing: &Listing| {
            let location = directory.locate(listing.kind, Some(listing.number)).1;
            Table::new(listing.clone(), location)
        };
        let tables: Vec<_> = checkpoint.iter().map(open).collect();
        directory.listed.lock().clone_from(&tables);
        // The previous process may have ended before the checkpoint's name was durable.
        directory.disk.sync_dir(path)?;
        directory.remove_unused()?;
        Ok((directory, tables))
    }

    /// Starts a table with the results of the log entries `entries`. This blocks.
    pub fn create(
        &self,
        kind: Kind,
        entries: RangeInclusive<u64>,
        rng: &dyn Rng,
    ) -> io::Result<Writer> {
        let (number, location) = self.locate(kind, None);
        let listing = Listing {
            kind,
            number,
            id: rng.next_u64(),
            length: 0,
            hash: 0,
            entries,
        };
        Writer::create(listing, location)
    }

    /// Durably copies a table from another directory, with any damage that it has. This blocks.
    pub fn import(&self, table: &Table) -> io::Result<Arc<Table>> {
        let (number, location) = self.locate(table.listing().kind, None);
        table.copy_to(&*self.disk.open(&location.path, Open::Create)?)?;
        self.disk.sync_dir(&self.path)?;
        let listing = Listing {
            number,
            ..table.listing().clone()
        };
        Ok(Table::new(listing, location))
    }

    /// Calls `write`, which must durably replace the checkpoint by one with these listings.
    ///
    /// If it fails, either checkpoint may survive, so the tables of both stay until one succeeds.
    pub fn checkpoint(
        &self,
        tables: &[Arc<Table>],
        write: impl FnOnce(Vec<Listing>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut listed = self.listed.lock();
        listed.extend_from_slice(tables);
        listed.sort_by_key(|table| table.listing().number);
        listed.dedup_by_key(|table| table.listing().number);
        write(tables.iter().map(|table| table.listing().clone()).collect())?;
        *listed = tables.to_vec();
        Ok(())
    }

    /// Durably deletes the files that are neither listed nor in use. Returns the number that it kept
    /// only because they are in use. This blocks.
    pub fn remove_unused(&self) -> io::Result<usize> {
        let listed = self.listed.lock();
        // A file is in use before it is created, so reading the names first cannot mistake a new one.
        let paths = self.disk.list(&self.path)?;
        let in_use: BTreeSet<u64> = {
            let in_use = &mut self.files.lock().in_use;
            in_use.retain(|_, location| location.strong_count() > 0);
            in_use.keys().copied().collect()
        };
        for path in paths {
            let name = path.file_name().and_then(|name| name.to_str());
            let number = name.and_then(Kind::number_of);
            if number.is_some_and(|number| !in_use.contains(&number)) {
                self.disk.remove(&path)?;
            }
        }
        self.disk.sync_dir(&self.path)?;
        Ok(in_use.len().saturating_sub(listed.len()))
    }

    /// Marks a file as in use. Without a number, it gets the next one.
    fn locate(&self, kind: Kind, number: Option<u64>) -> (u64, Arc<Location>) {
        let mut files = self.files.lock();
        let number = number.unwrap_or(files.last_number + 1);
        files.last_number = files.last_number.max(number);
        let location = Arc::new(Location {
            disk: Arc::clone(&self.disk),
            cache: Arc::clone(&self.cache),
            path: self.path.join(kind.file_name(number)),
        });
        files.in_use.insert(number, Arc::downgrade(&location));
        (number, location)
    }
}
