//! The decisions of the relay that publishes the rows of a database (O1 and O2 in docs/contract.md).
//!
//! In each round, the leader of [`SHARD`] takes the oldest rows, confirms that it still leads,
//! publishes them, and removes those that have a final result. The database gives out no other rows
//! while some are taken, so the shards only have to recognize the keys of one batch. Because the
//! confirmation follows the read, a round with a higher [`Fence`] never has older rows.

mod ages;
pub mod owner;
mod progress;
mod round;
mod row;

use crate::fence::Fence;
use crate::id::{Generation, ShardId, Term};
pub use progress::{Census, Counts, Progress};
pub use round::{Disposal, Round, Settlement};
pub use row::{Columns, Row, RowId};

/// The shard whose leader runs the relay.
pub const SHARD: ShardId = ShardId(0);
/// The maximum number of rows in a round. A shard remembers more keys than this.
pub const MAX_ROWS: usize = 1_000;
/// The maximum number of payload bytes in a round.
pub const MAX_BYTES: usize = 8 << 20;

/// The low bits of a round's number, which count the rounds of one process.
const ROUND_BITS: u32 = 40;

/// Numbers the rounds of one process. Raft may let a restarted node lead again in the same term,
/// so the numbers of a later generation are higher.
#[derive(Debug)]
pub struct Fences(u64);

impl Fences {
    pub fn new(generation: Generation) -> Self {
        Self(generation.0 << ROUND_BITS)
    }

    /// Begins a round. The node must already lead in `term` before it reads the round's rows.
    pub fn begin(&mut self, term: Term) -> Fence {
        self.0 += 1;
        let round = self.0;
        Fence { term, round }
    }
}

#[cfg(test)]
mod random_tests;
#[cfg(test)]
mod tests;
