//! The distributed algorithm as plain values: inputs go in, and effects come out.
//!
//! This crate uses no runtime, clock, randomness or I/O, and takes time as an argument. It can be
//! read on its own to learn how the system works.
//!
//! The sources are in four folders: `shards`, `edge`, `metadata` and `presence`. The values that
//! they share with clients are in `fanfare_types`. The modules of all of them have flat paths, such
//! as [`shard`] and [`name`].

mod edge;
mod metadata;
pub mod presence;
mod shards;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use edge::*;
pub use fanfare_types::{
    address, code, cursor, end, fence, gap, hook, id, injected, level, limit, message, name,
    network, outbound, pace, position, push, quota, receipt, rule, rule_change, secret, seek,
    state,
};
pub use metadata::*;
pub use shards::*;

/// Returns a duration in whole milliseconds, saturating at the largest value.
pub fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
