//! Reads and verifies the blocks of a complete table.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fanfare_host::{Disk, File, Open};
use xxhash_rust::xxh3::Xxh3;

use crate::cache::{Access, Cache, TableKey};
use crate::error::{Damage, Error, KeyRange};
use crate::format::{self, CHECKSUM_LEN, FORMAT, Footer, MAX_BLOCK_LEN, Pointer};
use crate::listing::Listing;

/// The number of bytes that [`Table::verify`] reads at a time.
const VERIFY_CHUNK: u64 = 1 << 20;
/// The smallest part of a file that a disk can lose.
const SECTOR: u64 = 4 << 10;

/// A table's file, which is not deleted while this exists.
pub(crate) struct Location {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) cache: Arc<Cache>,
    pub(crate) path: PathBuf,
}

/// A complete table. Its file is opened when a read needs it.
pub struct Table {
    listing: Listing,
    location: Arc<Location>,
    key: TableKey,
}

impl Table {
    pub(crate) fn new(listing: Listing, location: Arc<Location>) -> Arc<Self> {
        Arc::new(Self {
            key: location.cache.register(),
            listing,
            location,
        })
    }

    /// Opens a table of a directory that is not in use, without changing anything there.
    pub fn inspect(disk: Arc<dyn Disk>, dir: &Path, listing: Listing) -> Arc<Self> {
        let path = dir.join(listing.kind.file_name(listing.number));
        let cache = Arc::new(Cache::new(0));
        Self::new(listing, Arc::new(Location { disk, cache, path }))
    }

    pub fn listing(&self) -> &Listing {
        &self.listing
    }

    pub fn path(&self) -> &Path {
        &self.location.path
    }

    /// Closes the file. An open handle would hide that it has been deleted or replaced.
    pub fn reopen(&self) {
        self.location.cache.close(self.key);
    }

    /// Copies the file to `target`, with zeros for bad sectors. Any other read error is returned.
    pub(crate) fn copy_to(&self, target: &dyn File) -> io::Result<()> {
        let length = match self.file().and_then(|file| file.len()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            found => found?.min(self.listing.length),
        };
        self.copy_range(target, 0..length, VERIFY_CHUNK)?;
        target.sync()
    }

    fn copy_range(&self, target: &dyn File, range: Range<u64>, chunk: u64) -> io::Result<()> {
        for offset in range.clone().step_by(chunk as usize) {
            let len = chunk.min(range.end - offset);
            match self.read(offset, len as usize, &KeyRange::default()) {
                Ok(bytes) => target.write_all_at(&bytes, offset)?,
                Err(error) if error.damage().is_none() => return Err(io::Error::other(error)),
                Err(_) if len > SECTOR => self.copy_range(target, offset..offset + len, SECTOR)?,
                Err(_) => target.write_all_at(&vec![0; len as usize], offset)?,
            }
        }
        Ok(())
    }

    /// Reads the whole file from the disk, and compares it with its listing. This blocks.
    ///
    /// The damage that it reports covers all keys. A scan finds the affected ones.
    pub fn verify(&self) -> Result<(), Error> {
        self.reopen();
        let (all, length) = (KeyRange::default(), self.listing.length);
        let mut hash = Xxh3::new();
        for offset in (0..length).step_by(VERIFY_CHUNK as usize) {
            let len = VERIFY_CHUNK.min(length - offset);
            hash.update(&self.read(offset, len as usize, &all)?);
        }
        let found = self.file().and_then(|file| file.len());
        if found.map_err(|error| self.read_error(error, &all))? != length {
            return Err(self.corrupt("it is too long", &all));
        }
        if hash.digest128() != self.listing.hash {
            return Err(self.corrupt("its hash is wrong", &all));
        }
        Ok(())
    }

    /// Reads up to `max_bytes` of the file from `offset` on, without verifying them. This blocks.
    pub fn read_raw(&self, offset: u64, max_bytes: u64) -> Result<Bytes, Error> {
        let offset = offset.min(self.listing.length);
        let len = max_bytes.min(self.listing.length - offset);
        let bytes = self.read(offset, len as usize, &KeyRange::default())?;
        Ok(bytes.into())
    }

    /// Returns the upper level of the index.
    pub(crate) fn root(&self, access: Access) -> Result<Bytes, Error> {
        let (all, listing) = (KeyRange::default(), &self.listing);
        let wrong = || self.corrupt("its footer is wrong", &all);
        let pointer = Footer::locate(listing.length).ok_or_else(wrong)?;
        let footer = Footer::decode(&self.block(pointer, access, &all)?).ok_or_else(wrong)?;
        if footer.format != FORMAT {
            let (path, format) = (self.location.path.clone(), footer.format);
            return Err(Error::Unsupported { path, format });
        }
        if footer.id != listing.id || footer.entries != listing.entries {
            return Err(wrong());
        }
        self.block(footer.root, access, &all)
    }

    /// Returns a verified block. `keys` are those that cannot be read without it.
    pub(crate) fn block(
        &self,
        Pointer { offset, len }: Pointer,
        access: Access,
        keys: &KeyRange,
    ) -> Result<Bytes, Error> {
        let (cache, key) = (&self.location.cache, (self.key, offset));
        if access != Access::Uncached
            && let Some(block) = cache.block(key)
        {
            return Ok(block);
        }
        if access == Access::Cached {
            return Err(Error::NotCached);
        }
        let end = offset.saturating_add(u64::from(len) + u64::from(CHECKSUM_LEN));
        if len > MAX_BLOCK_LEN || end > self.listing.length {
            return Err(self.corrupt("a block is out of range", keys));
        }
        let mut block = Bytes::from(self.read(offset, (len + CHECKSUM_LEN) as usize, keys)?);
        let stored = block.split_off(len as usize);
        if *stored != format::checksum(self.listing.id, offset, &block) {
            return Err(self.corrupt("a block's checksum is wrong", keys));
        }
        if access == Access::Disk {
            cache.insert_block(key, block.clone());
        }
        Ok(block)
    }

    pub(crate) fn corrupt(&self, what: &'static str, keys: &KeyRange) -> Error {
        Error::Corrupt(Damage {
            path: self.location.path.clone(),
            what,
            keys: keys.clone(),
        })
    }

    fn read(&self, offset: u64, len: usize, keys: &KeyRange) -> Result<Vec<u8>, Error> {
        let mut bytes = vec![0; len];
        let file = self.file();
        let read = file.and_then(|file| file.read_exact_at(&mut bytes, offset));
        read.map_err(|error| self.read_error(error, keys))?;
        Ok(bytes)
    }

    fn read_error(&self, error: io::Error, keys: &KeyRange) -> Error {
        if error.kind() == io::ErrorKind::NotFound {
            self.corrupt("it is missing", &KeyRange::default())
        } else if error.kind() == io::ErrorKind::UnexpectedEof {
            self.corrupt("it is too short", keys)
        } else {
            let (path, keys) = (self.location.path.clone(), keys.clone());
            Error::Io { path, error, keys }
        }
    }

    fn file(&self) -> io::Result<Arc<dyn File>> {
        let Location { disk, cache, path } = &*self.location;
        if let Some(file) = cache.file(self.key) {
            return Ok(file);
        }
        let file: Arc<dyn File> = disk.open(path, Open::Read)?.into();
        cache.insert_file(self.key, Arc::clone(&file));
        Ok(file)
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.location.cache.close(self.key);
    }
}
