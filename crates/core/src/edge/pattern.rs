//! Wildcard subscriptions, as an edge serves them (docs/wildcards.md).
//!
//! All topics of a shard share one log, so a subscriber's progress is one place in each shard,
//! however many topics match. [`FollowedPattern`] holds what the leaders have recently sent for a
//! pattern, and a [`Reader`] takes one subscriber from its cursor to the end of that.

mod followed;
mod reader;
mod share;
#[cfg(test)]
mod tests;

pub use fanfare_types::pattern::*;
pub use followed::FollowedPattern;
pub use reader::{Output, Reader};
pub use share::Starter;
