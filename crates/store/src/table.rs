//! Reads and verifies the blocks of a complete table.

use std::borrow::Cow;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use fanfare_host::{Disk, File, Open};
use xxhash_rust::xxh3::Xxh3;

use crate::block::TARGET_LEN;
use crate::cache::{Access, Cache, TableKey};
use crate::error::{Damage, Error, KeyRange};
use crate::format::{self, CHECKSUM_LEN, FORMAT, Footer, MAX_BLOCK_LEN, Pointer};
use crate::listing::{Kind, Listing};

/// The number of bytes that [`Table::verify`] reads at a time.
const VERIFY_CHUNK: u64 = 1 << 20;
/// The smallest part of a file that a disk can lose.
const SECTOR: u64 = 4 << 10;
/// The largest root that a table of rows keeps outside the cache. A replica has few such tables.
const MAX_KEPT_ROOT: usize = 16 << 10;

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
    root: OnceLock<Bytes>,
}

impl Table {
    pub(crate) fn new(listing: Listing, location: Arc<Location>) -> Arc<Self> {
        Arc::new(Self {
            key: location.cache.register(),
            root: OnceLock::new(),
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
    pub(crate) fn root(&self, access: Access) -> Result<Cow<'_, Bytes>, Error> {
        let may_keep = access != Access::Uncached && self.listing.kind == Kind::Rows;
        if let Some(root) = self.root.get().filter(|_| may_keep) {
            return Ok(Cow::Borrowed(root));
        }
        let root = self.load_root(access)?;
        if may_keep && root.len() <= MAX_KEPT_ROOT {
            return Ok(Cow::Borrowed(self.root.get_or_init(|| root)));
        }
        Ok(Cow::Owned(root))
    }

    fn load_root(&self, access: Access) -> Result<Bytes, Error> {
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
        pointer: Pointer,
        access: Access,
        keys: &KeyRange,
    ) -> Result<Bytes, Error> {
        let (cache, key) = (&self.location.cache, (self.key, pointer.offset));
        if access != Access::Uncached
            && let Some(block) = cache.block(key)
        {
            return Ok(block);
        }
        if access == Access::Cached {
            return Err(Error::NotCached);
        }
        let mut block = Vec::new();
        self.read_block(pointer, &mut block, keys)?;
        let block = Bytes::from(block);
        if access == Access::Disk {
            cache.insert_block(key, block.clone());
        }
        Ok(block)
    }

    pub(crate) fn is_cached(&self, pointer: Pointer) -> bool {
        self.location
            .cache
            .block((self.key, pointer.offset))
            .is_some()
    }

    /// Replaces the content of `block` by a verified block from the disk.
    pub(crate) fn read_block(
        &self,
        Pointer { offset, len }: Pointer,
        block: &mut Vec<u8>,
        keys: &KeyRange,
    ) -> Result<(), Error> {
        let end = offset.saturating_add(u64::from(len) + u64::from(CHECKSUM_LEN));
        if len > MAX_BLOCK_LEN || end > self.listing.length {
            return Err(self.corrupt("a block is out of range", keys));
        }
        block.resize((len + CHECKSUM_LEN) as usize, 0);
        self.read_into(offset, block, keys)?;
        self.strip_checksum(Pointer { offset, len }, block, keys)
    }

    /// Like [`Self::read_block`], but returns false unless that is quick and succeeds.
    pub(crate) fn try_read_block(&self, pointer: Pointer, block: &mut Vec<u8>) -> bool {
        let file = self.location.cache.file(self.key);
        let Some(file) = file.filter(|_| pointer.len as usize <= TARGET_LEN) else {
            return false;
        };
        block.resize((pointer.len + CHECKSUM_LEN) as usize, 0);
        file.try_read_at(block, pointer.offset)
            && self
                .strip_checksum(pointer, block, &KeyRange::default())
                .is_ok()
    }

    /// Verifies and removes the checksum at the end of `block`.
    fn strip_checksum(
        &self,
        Pointer { offset, len }: Pointer,
        block: &mut Vec<u8>,
        keys: &KeyRange,
    ) -> Result<(), Error> {
        let (content, stored) = block.split_at(len as usize);
        if *stored != format::checksum(self.listing.id, offset, content) {
            return Err(self.corrupt("a block's checksum is wrong", keys));
        }
        block.truncate(len as usize);
        Ok(())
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
        self.read_into(offset, &mut bytes, keys)?;
        Ok(bytes)
    }

    fn read_into(&self, offset: u64, bytes: &mut [u8], keys: &KeyRange) -> Result<(), Error> {
        let read = self
            .file()
            .and_then(|file| file.read_exact_at(bytes, offset));
        read.map_err(|error| self.read_error(error, keys))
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
