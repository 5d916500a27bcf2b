//! A block of sorted records. Both levels of the index use the same encoding as the data.
//!
//! A record is the length of the prefix that its key shares with the previous one (u16), the lengths
//! of the rest of the key (u16) and of the value (u32), and then that rest and the value.

use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};

/// A block is closed before it exceeds this size. A larger record has a block of its own.
const TARGET_LEN: usize = 8 << 10;
pub(crate) const HEADER_LEN: usize = 8;

/// Returns true if a block of `len` bytes is closed before a record with this many bytes is added.
pub(crate) fn is_full(len: usize, bytes: usize) -> bool {
    len > 0 && len + HEADER_LEN + bytes > TARGET_LEN
}

/// Returns the length of the prefix that two keys share.
pub(crate) fn shared_len(previous: &[u8], key: &[u8]) -> usize {
    let pairs = previous.iter().zip(key);
    pairs.take_while(|(old, new)| old == new).count()
}

/// Builds a sequence of blocks.
#[derive(Default)]
pub(crate) struct Builder {
    bytes: Vec<u8>,
    /// The most recent key, which may be in the previous block.
    last_key: Vec<u8>,
}

impl Builder {
    /// Adds a record. The caller has checked the order of the keys, and that the lengths fit.
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) {
        let previous = if self.is_empty() {
            &[][..]
        } else {
            &self.last_key
        };
        let shared = shared_len(previous, key);
        self.bytes.put_u16_le(shared as u16);
        self.bytes.put_u16_le((key.len() - shared) as u16);
        self.bytes.put_u32_le(value.len() as u32);
        self.bytes.put_slice(&key[shared..]);
        self.bytes.put_slice(value);
        key.clone_into(&mut self.last_key);
    }

    /// Returns true if the block should be closed before a record with this many bytes is added.
    pub(crate) fn is_full_for(&self, bytes: usize) -> bool {
        is_full(self.bytes.len(), bytes)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// Returns the block, and starts the next.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }
}

/// A block has a valid checksum, but is not a sequence of records.
#[derive(Debug)]
pub(crate) struct Malformed;

/// A position in a block, which starts before the first record.
#[derive(Default)]
pub(crate) struct Cursor {
    block: Bytes,
    key: Vec<u8>,
    value: Range<usize>,
}

impl Cursor {
    pub(crate) fn new(block: Bytes) -> Self {
        Self {
            block,
            ..Self::default()
        }
    }

    /// Moves to the next record. Returns false at the end, where the last key remains available.
    pub(crate) fn advance(&mut self) -> Result<bool, Malformed> {
        let mut rest = &self.block[self.value.end..];
        if rest.is_empty() {
            return Ok(false);
        }
        if rest.len() < HEADER_LEN {
            return Err(Malformed);
        }
        let (shared, own) = (rest.get_u16_le().into(), rest.get_u16_le().into());
        let value_len = rest.get_u32_le() as usize;
        let (own_key, rest) = rest.split_at_checked(own).ok_or(Malformed)?;
        if shared > self.key.len() || value_len > rest.len() {
            return Err(Malformed);
        }
        self.key.truncate(shared);
        self.key.extend_from_slice(own_key);
        let start = self.block.len() - rest.len();
        self.value = start..start + value_len;
        Ok(true)
    }

    /// Moves forward to the next record whose key is at least `key`. Returns false if there is none.
    ///
    /// If there is a record before that one, `previous` is set to its key.
    pub(crate) fn seek(
        &mut self,
        key: &[u8],
        previous: &mut Option<Vec<u8>>,
    ) -> Result<bool, Malformed> {
        loop {
            if self.value.end > 0 {
                previous.get_or_insert_default().clone_from(&self.key);
            }
            if !self.advance()? {
                return Ok(false);
            }
            if self.key.as_slice() >= key {
                return Ok(true);
            }
        }
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the position in the block at which the record ends.
    pub(crate) fn end(&self) -> usize {
        self.value.end
    }

    /// Returns the value, which keeps the whole block alive.
    pub(crate) fn value(&self) -> Bytes {
        self.block.slice(self.value.clone())
    }
}

#[cfg(test)]
mod tests;
