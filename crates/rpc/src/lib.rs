//! The gRPC layer, and the only crate that uses prost and tonic. Its traits use core types.

mod admin;
mod batch;
mod caller;
pub mod client;
mod codec;
pub mod convert;
pub mod edges;
#[cfg(fuzzing)]
pub mod fuzzing;
pub mod identity;
pub mod inspect;
pub mod items;
pub mod members;
pub mod notification;
mod pb;
pub mod peer;
pub mod proof;
pub mod public;
pub mod raft;
pub mod received;
pub mod server;
#[cfg(test)]
mod testing;

pub use admin::*;
