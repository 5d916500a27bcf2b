//! Checks the order, the counts and the checksum of a snapshot's blocks, without keeping their rows.

use super::block::{BadSnapshot, Block, End};
use super::digest::Digest;

/// The number and name of a section of the snapshot. Sections must arrive in ascending order.
type Stage = (u8, &'static str);

const NOTHING: Stage = (0, "nothing");
const HEADER: Stage = (1, "its header");
const END: Stage = (7, "its end");

fn stage(block: &Block) -> Stage {
    match block {
        Block::Header(_) => HEADER,
        Block::Topics(_) | Block::History(_) => (2, "topics"),
        Block::Keys { .. } => (3, "keys"),
        Block::Tombstones(_) => (4, "tombstones"),
        Block::Remnants(_) => (5, "traces"),
        Block::Outbound(_) => (6, "cursors and devices"),
        Block::End(_) => END,
    }
}

/// Verifies the blocks of one snapshot as they arrive, using a constant amount of memory.
#[derive(Debug)]
pub struct BlockCheck {
    stage: Stage,
    digest: Digest,
    counted: End,
}

impl Default for BlockCheck {
    fn default() -> Self {
        Self {
            stage: NOTHING,
            digest: Digest::default(),
            counted: End::default(),
        }
    }
}

impl BlockCheck {
    /// Adds the next block. After an error, the check must be discarded.
    pub fn take(&mut self, block: &Block) -> Result<(), BadSnapshot> {
        let next = stage(block);
        let first = self.stage == NOTHING;
        let single = next == HEADER || next == END;
        if first != (next == HEADER) || next < self.stage || (single && next == self.stage) {
            let (_, expected) = if first { HEADER } else { self.stage };
            let (_, found) = next;
            return Err(BadSnapshot::Order { expected, found });
        }
        self.stage = next;
        self.counted.count(block);
        self.digest.block(block);
        if let Block::End(end) = block {
            self.counted.checksum = self.digest.finish();
            if *end != self.counted {
                return Err(BadSnapshot::Checksum);
            }
        }
        Ok(())
    }

    /// Returns the digest of all blocks, which is the same on every replica that has applied the same
    /// entries. Fails if the `End` block has not arrived.
    pub fn finish(&self) -> Result<u128, BadSnapshot> {
        if self.stage != END {
            let (expected, found) = (END.1, NOTHING.1);
            return Err(BadSnapshot::Order { expected, found });
        }
        Ok(self.counted.checksum)
    }
}
