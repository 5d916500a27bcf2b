//! A whole node: composition, accept loops, configuration, telemetry, operator's interface. Makes
//! no decision of the algorithm.

mod admin;
mod bound;
mod codec;
pub mod config;
mod descriptors;
pub mod dev;
mod gauges;
pub mod health;
pub mod keys;
mod late;
mod metrics;
pub mod node;
mod ops;
mod remarks;
pub mod telemetry;
pub mod text;
pub mod tls;
mod wire;

/// Of this binary: of the release, or what `FANFARE_BUILD` named when it was built.
pub const VERSION: &str = match option_env!("FANFARE_BUILD") {
    Some(build) => build,
    None => env!("CARGO_PKG_VERSION"),
};

/// Where tests stop a node while members change.
pub use fanfare_consensus::barrier;

/// Tokens: how they are written and read.
pub mod token {
    pub use fanfare_edge::token::{BadToken, Claims, read};
}

/// What is on the disk of a stopped node, and whether it is sound.
pub mod doctor {
    pub use fanfare_consensus::{Fault, GroupId, LogPosition, ReplicaFacts, Report, inspect};
}
