//! An in-memory cluster and an edge on top of it, for the tests of this crate and its dependents.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod fixture;
mod subscriber;

pub use cluster::{FakeCluster, LeaderBehavior, NODES, draft, neighbour};
pub use fixture::{Fixture, admission_queue, view};
pub use subscriber::Subscriber;
