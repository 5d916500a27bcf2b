//! An in-memory cluster and an edge on top of it, for the tests of this crate and its dependents.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod fixture;
mod recorder;
mod world;

pub use cluster::{FakeCluster, neighbour};
pub use fixture::Fixture;
pub use recorder::Subscriber;
pub use world::{Mood, NODES, World, view};
