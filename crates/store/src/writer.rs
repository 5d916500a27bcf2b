//! Writes a table in one pass. Only the upper level of its index stays in memory until the end.

use std::io;
use std::sync::Arc;

use fanfare_host::{File, Open};
use xxhash_rust::xxh3::Xxh3;

use crate::block::{Builder, TARGET_LEN, data_target_len};
use crate::filter;
use crate::format::{self, FORMAT, Footer, MAX_BLOCK_LEN, Pointer};
use crate::listing::{Kind, Listing};
use crate::table::{Location, Table};

/// The number of bytes that are collected for one write.
const WRITE_EVERY: usize = 256 << 10;
/// The number of bytes between syncs. One large sync would delay those of the log.
const SYNC_EVERY: u64 = 4 << 20;

/// A table that is being written. Its methods block.
///
/// If it is dropped or fails, its file is left to
/// [`Directory::remove_unused`](crate::Directory::remove_unused).
pub struct Writer {
    output: Output,
    data: Builder,
    index: Builder,
    root: Builder,
    /// The hashes of the keys below `index`, if the table has filters.
    hashes: Vec<u64>,
    /// True from the start of an operation until it has succeeded.
    is_broken: bool,
}

impl Writer {
    /// The maximum length of a key.
    pub const MAX_KEY_LEN: usize = 1 << 10;
    /// The maximum length of a value.
    pub const MAX_VALUE_LEN: usize = 8 << 20;

    /// Creates the file. The length and the hash of `listing` are set as it is written.
    pub(crate) fn create(listing: Listing, location: Arc<Location>) -> io::Result<Self> {
        let output = Output {
            file: location.disk.open(&location.path, Open::Create)?,
            listing,
            location,
            buffer: Vec::new(),
            synced: 0,
            hash: Xxh3::new(),
        };
        Ok(Self {
            output,
            data: Builder::default(),
            index: Builder::default(),
            root: Builder::default(),
            hashes: Vec::new(),
            is_broken: false,
        })
    }

    /// Adds a record. Its key must not be empty, and must be greater than the previous one.
    ///
    /// After an error, the table cannot be finished.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.begin()?;
        if key <= self.data.last_key() {
            return Err(invalid("the keys of a history file must be ascending"));
        }
        if key.len() > Self::MAX_KEY_LEN || value.len() > Self::MAX_VALUE_LEN {
            return Err(invalid("a record is too large for a history file"));
        }
        let target_len = data_target_len(self.output.listing.kind);
        if self.data.is_full_for(key.len() + value.len(), target_len) {
            self.close_data_block()?;
            if self.index.is_full_for(key.len() + Pointer::LEN, TARGET_LEN) {
                self.close_index_block()?;
            }
        }
        self.data.add(key, value);
        if self.output.listing.kind == Kind::Rows {
            self.hashes.push(filter::hash(key));
        }
        self.is_broken = false;
        Ok(())
    }

    /// Completes the table. Its file and its name are then durable, so a checkpoint may list it.
    pub fn finish(mut self) -> io::Result<Arc<Table>> {
        self.begin()?;
        if !self.data.is_empty() {
            self.close_data_block()?;
            self.close_index_block()?;
        }
        let mut output = self.output;
        let footer = Footer {
            format: FORMAT,
            id: output.listing.id,
            entries: output.listing.entries.clone(),
            root: self.root.finish(|block| output.append(block))?,
        };
        output.append(&footer.encode())?;
        output.finish()
    }

    fn begin(&mut self) -> io::Result<()> {
        match std::mem::replace(&mut self.is_broken, true) {
            true => Err(io::Error::other(
                "an earlier write to this history file failed",
            )),
            false => Ok(()),
        }
    }

    fn close_data_block(&mut self) -> io::Result<()> {
        let mut pointer = Vec::new();
        let data = self.data.finish(|block| self.output.append(block))?;
        data.encode(&mut pointer);
        self.index.add(self.data.last_key(), &pointer);
        Ok(())
    }

    fn close_index_block(&mut self) -> io::Result<()> {
        let (output, mut pointers) = (&mut self.output, Vec::new());
        let index = self.index.finish(|block| output.append(block))?;
        index.encode(&mut pointers);
        if !self.hashes.is_empty() {
            let filter = filter::build(&self.hashes);
            output.append(&filter)?.encode(&mut pointers);
            self.hashes.clear();
        }
        self.root.add(self.index.last_key(), &pointers);
        Ok(())
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why)
}

/// Appends blocks with their checksums to a file.
struct Output {
    file: Box<dyn File>,
    /// Its length includes the buffer.
    listing: Listing,
    location: Arc<Location>,
    buffer: Vec<u8>,
    synced: u64,
    hash: Xxh3,
}

impl Output {
    fn append(&mut self, block: &[u8]) -> io::Result<Pointer> {
        let len = u32::try_from(block.len()).ok();
        let len = len.filter(|len| *len <= MAX_BLOCK_LEN);
        let len = len.ok_or_else(|| invalid("the index of a history file is too large"))?;
        let offset = self.listing.length;
        let checksum = format::checksum(self.listing.id, offset, block);
        self.buffer.extend_from_slice(block);
        self.buffer.extend_from_slice(&checksum);
        self.listing.length += (block.len() + checksum.len()) as u64;
        if self.buffer.len() >= WRITE_EVERY {
            self.write()?;
            if self.listing.length - self.synced >= SYNC_EVERY {
                self.file.sync()?;
                self.synced = self.listing.length;
            }
        }
        Ok(Pointer { offset, len })
    }

    fn write(&mut self) -> io::Result<()> {
        let offset = self.listing.length - self.buffer.len() as u64;
        self.file.write_all_at(&self.buffer, offset)?;
        self.hash.update(&self.buffer);
        self.buffer.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<Arc<Table>> {
        self.write()?;
        self.file.sync()?;
        let Location { disk, path, .. } = &*self.location;
        disk.sync_dir(path.parent().unwrap_or(path))?;
        self.listing.hash = self.hash.digest128();
        Ok(Table::new(self.listing, self.location))
    }
}
