//! The number with which shards reject the drafts of an outdated outbox relay (docs/outbox.md).

use crate::id::Term;

/// One round of a relay. A shard refuses drafts with a lower value than it has seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fence {
    /// The term in which the relay's node leads shard 0.
    pub term: Term,
    pub round: u64,
}
