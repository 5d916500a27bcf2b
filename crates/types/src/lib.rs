//! The values that clients and nodes share: names, positions, cursors, messages, rules and error
//! codes. Like `fanfare_core`, which builds on it, this crate uses no runtime, clock, randomness or
//! I/O.
//!
//! The Rust client exports many of these types. Their items that are hidden from the documentation
//! are for `fanfare_core`, and are not covered by the compatibility promise.

pub mod activity;
pub mod address;
pub mod code;
pub mod cursor;
pub mod end;
pub mod fence;
pub mod gap;
pub mod hook;
pub mod id;
pub mod injected;
pub mod level;
pub mod limit;
pub mod message;
pub mod name;
pub mod network;
pub mod node;
pub mod outbound;
pub mod pace;
pub mod pattern;
pub mod position;
pub mod presence;
pub mod push;
pub mod quota;
pub mod receipt;
pub mod replica;
pub mod rule;
pub mod rule_change;
pub mod secret;
pub mod seek;
pub mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
