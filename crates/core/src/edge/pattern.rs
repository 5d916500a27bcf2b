//! Wildcard subscriptions, as an edge serves them (docs/wildcards.md).
//!
//! All topics of a shard share one log, so a subscriber's progress is one place in each shard,
//! however many topics match. [`Leases`] admits patterns, [`FollowedPatterns`] holds what the leaders
//! have recently sent for them, and a [`Reader`] takes one subscriber from its cursor to the end of that.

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
