//! Reads the blocks of a snapshot file that arrives in chunks, and is on no disk.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};

use super::file::{FORMAT, MAGIC};
use crate::format;

/// The length of the magic and the format.
const START: usize = 12;
/// The length and the checksum before a block.
const BLOCK_HEAD: usize = 8;
/// A length of zero, the number of blocks, and the checksum of their checksums.
const TRAILER: usize = 16;
/// Blocks are at most a few MiB. The limit keeps a corrupt length from using up the memory.
const MAX_BLOCK: usize = 24 << 20;

/// Verifies a snapshot file, and holds no more than one block and one chunk of it.
#[derive(Debug, Default)]
pub struct SnapshotDecoder {
    buffer: BytesMut,
    stage: Stage,
    sum: u32,
    count: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Start,
    Head,
    Blocks,
    Done,
}

fn corrupt(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

impl SnapshotDecoder {
    /// Adds the next bytes of the file.
    pub fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
    }

    /// Returns the state's next block, or `None` if the bytes so far have no more.
    pub fn next_block(&mut self) -> io::Result<Option<Bytes>> {
        if self.stage == Stage::Start && self.buffer.len() >= START {
            self.take_start()?;
        }
        if self.stage == Stage::Head
            && let Some((head, sum)) = self.take_block()?
        {
            format::read_snapshot_head(head).map_err(|error| corrupt(&error.what))?;
            (self.stage, self.sum) = (Stage::Blocks, sum);
        }
        if self.stage == Stage::Blocks {
            if self.buffer.starts_with(&[0; 4]) {
                self.take_trailer()?;
            } else if let Some((block, sum)) = self.take_block()? {
                self.sum = crc32c::crc32c_append(self.sum, &sum.to_le_bytes());
                self.count += 1;
                return Ok(Some(block));
            }
        }
        if self.stage == Stage::Done && !self.buffer.is_empty() {
            return Err(corrupt("it is too long"));
        }
        Ok(None)
    }

    /// Fails unless the file is complete. Call it once [`Self::next_block`] has returned `None` after
    /// the last chunk.
    pub fn finish(&self) -> io::Result<()> {
        if self.stage == Stage::Done {
            Ok(())
        } else {
            Err(corrupt("it ends early"))
        }
    }

    fn take_start(&mut self) -> io::Result<()> {
        if !self.buffer.starts_with(MAGIC) {
            return Err(corrupt("it is not a checkpoint"));
        }
        self.buffer.advance(MAGIC.len());
        let format = self.buffer.get_u32_le();
        if format != FORMAT {
            let text = format!("it has format {format}, which this release cannot read");
            return Err(io::Error::new(io::ErrorKind::Unsupported, text));
        }
        self.stage = Stage::Head;
        Ok(())
    }

    /// Returns a block and its checksum, if all of it has arrived.
    fn take_block(&mut self) -> io::Result<Option<(Bytes, u32)>> {
        let Some(mut head) = self.buffer.get(..BLOCK_HEAD) else {
            return Ok(None);
        };
        let (length, sum) = (head.get_u32_le() as usize, head.get_u32_le());
        if length > MAX_BLOCK {
            return Err(corrupt("a block is too long"));
        }
        if self.buffer.len() < BLOCK_HEAD + length {
            return Ok(None);
        }
        self.buffer.advance(BLOCK_HEAD);
        let block = self.buffer.split_to(length).freeze();
        if crc32c::crc32c(&block) != sum {
            return Err(corrupt("a block's checksum is wrong"));
        }
        Ok(Some((block, sum)))
    }

    fn take_trailer(&mut self) -> io::Result<()> {
        if self.buffer.len() < TRAILER {
            return Ok(());
        }
        self.buffer.advance(4);
        let found = (self.buffer.get_u64_le(), self.buffer.get_u32_le());
        if found != (self.count, self.sum) {
            return Err(corrupt("its end is wrong"));
        }
        self.stage = Stage::Done;
        Ok(())
    }
}
