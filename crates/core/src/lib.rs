//! The distributed algorithm as plain values: inputs go in, and effects come out.
//!
//! This crate uses no runtime, clock, randomness or I/O, and takes time as an argument. It can be
//! read on its own to learn how the system works.

pub mod activity;
pub mod address;
pub mod attach;
pub mod bookmark;
pub mod budget;
pub mod checksums;
mod chunk_map;
pub mod clocks;
pub mod coalescing;
pub mod code;
pub mod credential;
pub mod cursor;
pub mod dedup;
pub mod deferral;
pub mod delivery;
pub mod device;
pub mod edge_nodes;
pub mod ephemeral;
pub mod extent;
pub mod failures;
pub mod fence;
pub mod gap;
pub mod grant;
pub mod healing;
pub mod history;
pub mod holds;
pub mod hook;
pub mod id;
pub mod injected;
pub mod keeper;
pub mod lasting;
pub mod leader;
pub mod level;
pub mod limit;
pub mod link;
pub mod long_tag;
pub mod matching;
pub mod membership;
pub mod message;
pub mod name;
pub mod network;
pub mod notification;
pub mod outbox;
pub mod pace;
pub mod pause;
pub mod placement;
pub mod position;
pub mod presence;
pub mod publishing;
pub mod readiness;
pub mod receipt;
pub mod relay;
pub mod repair;
mod ring;
pub mod rule;
pub mod secret;
pub mod seek;
pub mod session;
pub mod shard;
pub mod slow_disks;
pub mod subscription;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod topic;
pub mod trace;
pub mod validity;
pub mod view;
pub mod wildcard;

/// Returns a duration in whole milliseconds, saturating at the largest value.
pub(crate) fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
