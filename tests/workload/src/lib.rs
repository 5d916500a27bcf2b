//! Clients that record everything they send and receive, for the checker to verify, and the
//! protocol clients in [`wire`].
//!
//! The load tests, the chaos tests and the simulation all use them. The recording clients connect,
//! read the time and draw random numbers through a [`Machine`], so a simulation that provides one
//! stays deterministic.

pub mod actions;
mod balancer;
mod disk_loss;
mod event_log;
pub mod grpc;
pub mod members;
pub mod outbound;
mod pattern_reader;
pub mod peer_calls;
mod publisher;
mod replicas;
mod subscriber;
pub mod tenants;
mod user;
pub mod wire;

use std::sync::Arc;

use fanfare_client::Machine;
use tokio_util::sync::CancellationToken;

pub use balancer::{Balancer, Lease, Node, endpoints};
pub use disk_loss::{DiskLoss, Fate};
pub use event_log::{EventLog, checker_position, nanos, save, verify};
pub use pattern_reader::PatternReader;
pub use publisher::{Publisher, PublisherOptions};
pub use replicas::{Replicas, shard_of};
pub use subscriber::{Start, Subscriber, SubscriberOptions, exponential};
pub use user::{User, UserOptions, record_members};

/// What every client of a run needs.
#[derive(Clone)]
pub struct Environment {
    pub machine: Machine,
    pub nodes: Balancer,
    pub events: Arc<EventLog>,
    /// Cancelled when clients that are still waiting for an ack or a message must give up.
    pub deadline: CancellationToken,
}
