//! The cluster's metadata group and each node's membership: bootstrap, startup, failure detection
//! and the controller. This crate deals with nodes, shards and the rule table, but not with topics,
//! sessions or messages.
//!
//! The controller proposes replica placements at a limited rate, and the shard leaders carry out
//! the moves. Edge nodes are not in the metadata: `edge_member` is their membership, and `edge_host`
//! is its other end at each storage node.

mod access;
mod admit;
mod alone;
mod balance;
mod blocking;
mod budget;
mod callers;
mod clocks;
mod cluster;
mod cold_copy;
mod controller;
mod detector;
mod diagnostics;
mod duplicates;
mod edge_host;
mod edge_member;
mod error;
mod fitness;
mod foreign_seeds;
mod handle;
mod heartbeats;
mod hint;
mod hold;
mod init;
mod join;
mod keep_hint;
mod key_digests;
mod losses;
mod machine;
mod moves;
mod names;
mod old_cluster;
mod own_address;
mod own_replica;
mod pair_file;
mod register;
mod registration;
mod renew;
mod renewals;
mod repair;
mod requests;
mod restore;
mod routes;
mod serve;
mod settings;
mod shared;
mod stale_copy;
mod view_hash;
mod zone;

pub use admit::AdmitError;
pub use cluster::Cluster;
pub use cold_copy::{AdoptCopyError, AdoptedCopy, adopt_copy};
pub use detector::Detector;
pub use edge_member::{EdgeDeps, EdgeError, EdgeMember, EdgeSettings};
pub use error::{HintError, InitError, OldCluster, ProposeFailed, StartError};
pub use handle::ClusterHandle;
pub use heartbeats::PeerState;
pub use key_digests::KeyDigests;
pub use machine::MetaMachine;
pub use own_replica::check_data;
pub use repair::RepairError;
pub use restore::Restoring;
pub use routes::{Routes, Target};
pub use settings::{Admission, Config, Deps, Times};

#[cfg(test)]
mod tests;
