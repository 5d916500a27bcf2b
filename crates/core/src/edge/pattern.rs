//! Wildcard subscriptions, as an edge serves them (docs/wildcards.md).
//! docs/adr/022-wildcards-by-log-index.md has the reasons for this design, and the leader's side.
//!
//! All topics of a shard share one log, so a subscriber's progress is one log index in each shard,
//! however many topics match.
//!
//! # Terms
//!
//! - A *match* is a message or a gap of a topic that the pattern matches.
//! - A *place* is a point in a shard's log. A *mark* is a place, with the last item received if the
//!   subscriber has stopped inside an entry. A cursor has one mark for each shard.
//! - Each subscriber holds a *lease* on its pattern. [`Leases`] limits the patterns, and numbers
//!   them.
//! - An edge has one *link* to each node that leads shards. The leader sends *runs*, which have the
//!   new matches of all patterns, and move the shard's *head*: the last entry that the edge knows
//!   of.
//! - A pattern's *tail* has its recent matches, for all its subscribers ([`FollowedPatterns`]). In
//!   each shard, the tail begins after an entry that is called its *floor*.
//! - A [`Reader`] serves one subscriber: from the tail, or below the floor with *pages* from a
//!   replica.
//!
//! # Invariants
//!
//! - A tail has every match between its floor and the head. Dropping matches raises the floor, so
//!   it costs readers a page, and never a message.
//! - A cursor never moves past an item that the subscriber's session has not accepted.
//! - The matches of one shard are delivered in the order of its log. Shards have no order among
//!   them.
//! - A run costs nothing for the patterns that it does not name, because all patterns share the
//!   heads.
//!
//! # Example
//!
//! In one shard, the tail of `orders.>` has the floor 100 and matches at the entries 120 and 150,
//! and the head is 160. A subscriber at 130 gets the match of entry 150 from memory, and its mark
//! moves to 160. A subscriber at 40 reads pages until it has reached the floor, and continues from
//! the tail. After 30 s the match of entry 120 leaves the tail, and the floor becomes 120.

mod followed;
mod leases;
mod links;
mod reader;
mod tail;
#[cfg(test)]
mod tests;

pub use fanfare_types::pattern::*;
pub use followed::FollowedPatterns;
pub use leases::{Leased, Leases, Starter};
pub use reader::{Output, Reader};
