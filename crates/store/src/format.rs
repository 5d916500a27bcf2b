//! The framing of a table's file: checksums, pointers to blocks, and the footer.
//!
//! All numbers are little endian.

use std::ops::RangeInclusive;

use bytes::{Buf as _, BufMut as _};

pub(crate) const FORMAT: u32 = 1;
const MAGIC: u64 = u64::from_le_bytes(*b"FANFTBL\0");

/// The length of the checksum that follows each block.
pub(crate) const CHECKSUM_LEN: u32 = 4;
/// The maximum length of a block, which keeps a corrupt pointer from exhausting memory.
pub(crate) const MAX_BLOCK_LEN: u32 = 16 << 20;

/// Returns the checksum of a block. It also covers the table's id and the block's offset, so an
/// intact block in the wrong place fails it.
pub(crate) fn checksum(id: u64, offset: u64, block: &[u8]) -> [u8; CHECKSUM_LEN as usize] {
    let salt = [id.to_le_bytes(), offset.to_le_bytes()];
    crc32c::crc32c_append(crc32c::crc32c(salt.as_flattened()), block).to_le_bytes()
}

/// The location of a block. `len` excludes its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    pub(crate) offset: u64,
    pub(crate) len: u32,
}

impl Pointer {
    /// The length of an encoded pointer.
    pub(crate) const LEN: usize = 12;

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.offset);
        out.put_u32_le(self.len);
    }

    pub(crate) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self {
            offset: bytes.try_get_u64_le().ok()?,
            len: bytes.try_get_u32_le().ok()?,
        })
    }
}

/// The last block of a table. It repeats the id and the entries of the table's listing, so that the
/// table can be recovered if its checkpoint is lost.
///
/// Later formats must keep its length and its first two fields, by which this one recognizes them.
#[derive(Debug)]
pub(crate) struct Footer {
    pub(crate) format: u32,
    pub(crate) id: u64,
    pub(crate) entries: RangeInclusive<u64>,
    /// The upper level of the index.
    pub(crate) root: Pointer,
}

impl Footer {
    pub(crate) const LEN: u32 = 48;

    /// Returns the location of the footer in a file of `length` bytes.
    pub(crate) fn locate(length: u64) -> Option<Pointer> {
        Some(Pointer {
            offset: length.checked_sub(u64::from(Self::LEN + CHECKSUM_LEN))?,
            len: Self::LEN,
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64_le(MAGIC);
        out.put_u32_le(self.format);
        out.put_u64_le(self.id);
        out.put_u64_le(*self.entries.start());
        out.put_u64_le(*self.entries.end());
        self.root.encode(&mut out);
        out
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.try_get_u64_le().ok()? != MAGIC {
            return None;
        }
        Some(Self {
            format: bytes.try_get_u32_le().ok()?,
            id: bytes.try_get_u64_le().ok()?,
            entries: bytes.try_get_u64_le().ok()?..=bytes.try_get_u64_le().ok()?,
            root: Pointer::decode(&mut bytes)?,
        })
    }
}
