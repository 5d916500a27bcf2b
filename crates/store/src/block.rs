//! A block of sorted records. Both levels of the index use the same encoding as the data.
//!
//! A record is the length of the prefix that its key shares with the previous one (u16), the lengths
//! of the rest of the key (u16) and of the value (u32), and then that rest and the value.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::{BufMut as _, Bytes};

use crate::listing::Kind;

/// A block is closed before it exceeds this size. A larger record has a block of its own.
pub(crate) const TARGET_LEN: usize = 8 << 10;
/// Rows are mostly read one at a time, and each such read copies and verifies a whole block.
const ROWS_TARGET_LEN: usize = 4 << 10;
pub(crate) const HEADER_LEN: usize = 8;
/// A shorter part of a key is copied as if it had this length, which needs no call of `memcpy`.
const SHORT_COPY: usize = 32;

/// Returns the size of the data blocks in a table.
pub(crate) fn data_target_len(kind: Kind) -> usize {
    match kind {
        Kind::Rows => ROWS_TARGET_LEN,
        Kind::Messages => TARGET_LEN,
    }
}

/// Returns true if a block of `len` bytes is closed before a record with this many bytes is added.
pub(crate) fn is_full(len: usize, bytes: usize, target_len: usize) -> bool {
    len > 0 && len + HEADER_LEN + bytes > target_len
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
    pub(crate) fn is_full_for(&self, bytes: usize, target_len: usize) -> bool {
        is_full(self.bytes.len(), bytes, target_len)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// Passes the block to `write`, and starts the next in the same memory.
    pub(crate) fn finish<T>(&mut self, write: impl FnOnce(&[u8]) -> T) -> T {
        let result = write(&self.bytes);
        self.bytes.clear();
        result
    }
}

/// A block has a valid checksum, but is not a sequence of records.
#[derive(Debug)]
pub(crate) struct Malformed;

/// The parts of a record. Its own part of the key is directly before its value.
struct Layout {
    shared: usize,
    own: Range<usize>,
    end: usize,
}

impl Layout {
    /// Returns the record at `offset`, if any. The previous key has `previous_len` bytes.
    #[inline(always)]
    fn at(block: &[u8], offset: usize, previous_len: usize) -> Result<Option<Self>, Malformed> {
        let rest = &block[offset..];
        if rest.is_empty() {
            return Ok(None);
        }
        let header = u64::from_le_bytes(*rest.first_chunk().ok_or(Malformed)?);
        let shared = usize::from(header as u16);
        let start = offset + HEADER_LEN;
        let own = start..start + usize::from((header >> 16) as u16);
        let end = own.end.saturating_add((header >> 32) as usize);
        if shared > previous_len || end > block.len() {
            return Err(Malformed);
        }
        Ok(Some(Self { shared, own, end }))
    }

    /// Compares the key with `target`. The previous key must be below it, and share `matched` bytes
    /// with it. That number is updated for this key.
    #[inline(always)]
    fn compare(&self, block: &[u8], target: &[u8], matched: &mut usize) -> Ordering {
        // A key that shares more also has the byte that puts the previous one below the target.
        if self.shared > *matched {
            return Ordering::Less;
        }
        let (own, rest) = (&block[self.own.clone()], &target[self.shared..]);
        let equal = shared_len(own, rest);
        *matched = self.shared + equal;
        own.get(equal).cmp(&rest.get(equal))
    }
}

/// The first record of a block whose key is at least a target.
pub(crate) struct Found<'a> {
    pub(crate) is_equal: bool,
    pub(crate) value: &'a [u8],
}

/// Searches a block. Unlike a [`Cursor`], it assembles no key, and so allocates nothing.
pub(crate) fn seek<'a>(block: &'a [u8], target: &[u8]) -> Result<Option<Found<'a>>, Malformed> {
    let (mut offset, mut key_len, mut matched) = (0, 0, 0);
    while let Some(next) = Layout::at(block, offset, key_len)? {
        let order = next.compare(block, target, &mut matched);
        if order.is_ge() {
            let (is_equal, value) = (order.is_eq(), &block[next.own.end..next.end]);
            return Ok(Some(Found { is_equal, value }));
        }
        (offset, key_len) = (next.end, next.shared + next.own.len());
    }
    Ok(None)
}

/// A position in a block, which starts before the first record.
#[derive(Default)]
pub(crate) struct Cursor {
    block: Bytes,
    /// The key is in the first `key_len` bytes.
    buffer: Vec<u8>,
    key_len: usize,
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
        Ok(self.peek()?.map(|next| self.enter(next)).is_some())
    }

    /// Moves forward for as long as the next record's key is below `target`.
    pub(crate) fn skip_below(&mut self, target: &[u8]) -> Result<(), Malformed> {
        if self.key() >= target {
            return Ok(());
        }
        let mut matched = shared_len(self.key(), target);
        while let Some(next) = self.peek()? {
            if next.compare(&self.block, target, &mut matched).is_ge() {
                break;
            }
            self.enter(next);
        }
        Ok(())
    }

    #[inline(always)]
    fn peek(&self) -> Result<Option<Layout>, Malformed> {
        Layout::at(&self.block, self.value.end, self.key_len)
    }

    #[inline(always)]
    fn enter(&mut self, Layout { shared, own, end }: Layout) {
        self.key_len = shared + own.len();
        self.value = own.end..end;
        if self.buffer.len() < self.key_len + SHORT_COPY {
            self.buffer.resize(self.key_len + 2 * SHORT_COPY, 0);
        }
        let (from, to) = (&self.block[own.start..], &mut self.buffer[shared..]);
        match (from.first_chunk::<SHORT_COPY>(), to.first_chunk_mut()) {
            (Some(from), Some(to)) if own.len() <= SHORT_COPY => *to = *from,
            _ => to[..own.len()].copy_from_slice(&from[..own.len()]),
        }
    }

    /// Returns the key, which is empty before the first record.
    pub(crate) fn key(&self) -> &[u8] {
        &self.buffer[..self.key_len]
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
