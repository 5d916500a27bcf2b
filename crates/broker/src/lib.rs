//! Runs this node's shards: the Raft groups that the view assigns to it, admission and batching of
//! drafts, attachments and ephemeral topics.
//!
//! The algorithms are in `core` and Raft is in `consensus`. This crate carries out their decisions.

mod archive;
mod backlogs;
mod broker;
mod confirm;
mod deliver;
mod directory;
mod dump;
mod early;
mod fanout;
mod fast_path;
mod gauge_guard;
mod history;
mod injected;
mod leader_handle;
mod leadership;
mod ledger;
mod loads;
mod machine;
mod messages;
mod metrics;
mod moves;
mod node_pools;
mod options;
mod outbound;
mod pattern_feed;
mod pattern_link;
mod pattern_search;
mod pending;
mod pins;
mod presence_link;
mod publish;
mod quotas;
mod replica;
mod rounds;
mod secret;
mod sender;
mod served;
mod service;
mod shard;
mod shards;
mod shared;
mod snapshots;
mod successors;
mod topic;
mod usage;
mod watched;

pub use archive::verify_tables;
pub use broker::{Broker, BuildError, ShardStatus};
pub use metrics::Metrics;
pub use options::{BrokerDeps, BrokerOptions};
pub use pins::PinError;
pub use sender::Sender;
