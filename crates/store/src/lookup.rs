//! Looks up one key. Each `set` does that in several tables, so the search allocates nothing.

use bytes::Bytes;

use crate::block::{Malformed, seek};
use crate::cache::Access;
use crate::error::{Error, KeyRange};
use crate::filter;
use crate::format::Pointer;
use crate::table::Table;

enum Failure {
    /// The search does not know which keys are affected.
    Damage,
    Other(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error.damage() {
            Some(_) => Self::Damage,
            None => Self::Other(error),
        }
    }
}

impl From<Malformed> for Failure {
    fn from(_: Malformed) -> Self {
        Self::Damage
    }
}

impl Table {
    /// Returns the value of a key, or `None` if the table was written without it.
    pub fn get(&self, key: &[u8], access: Access) -> Result<Option<Bytes>, Error> {
        self.get_with_buffer(key, access, None)
    }

    /// Like [`Self::get`]. With a `buffer`, the block of the record is read into that instead of the
    /// cache, where it would only evict others if it is not needed again. [`Access::Cached`] then
    /// takes it from the page cache, which saves a switch to a blocking thread.
    pub fn get_with_buffer(
        &self,
        key: &[u8],
        access: Access,
        buffer: Option<&mut Vec<u8>>,
    ) -> Result<Option<Bytes>, Error> {
        match self.search(key, access, buffer) {
            Ok(found) => Ok(found),
            Err(Failure::Other(error)) => Err(error),
            Err(Failure::Damage) => self.get_with_ranges(key, access),
        }
    }

    fn search(
        &self,
        key: &[u8],
        access: Access,
        buffer: Option<&mut Vec<u8>>,
    ) -> Result<Option<Bytes>, Failure> {
        let all = KeyRange::default();
        let root = self.root(access)?;
        let Some(mut child) = seek(&root, key)? else {
            return Ok(None);
        };
        let index = Pointer::decode(&mut child.value).ok_or(Malformed)?;
        if let Some(filter) = Pointer::decode(&mut child.value)
            && !filter::may_contain(&self.block(filter, access, &all)?, filter::hash(key))
        {
            return Ok(None);
        }
        // Each level has promised that the next ends with a key that is at least this one.
        let index = self.block(index, access, &all)?;
        let mut child = seek(&index, key)?.ok_or(Malformed)?;
        let data = Pointer::decode(&mut child.value).ok_or(Malformed)?;
        if let Some(buffer) = buffer.filter(|_| !self.is_cached(data)) {
            if access != Access::Cached {
                self.read_block(data, buffer, &all)?;
            } else if !self.try_read_block(data, buffer) {
                return Err(Error::NotCached.into());
            }
            let record = seek(buffer, key)?.ok_or(Malformed)?;
            return Ok(record
                .is_equal
                .then(|| Bytes::copy_from_slice(record.value)));
        }
        let data = self.block(data, access, &all)?;
        let record = seek(&data, key)?.ok_or(Malformed)?;
        Ok(record.is_equal.then(|| data.slice_ref(record.value)))
    }
}
