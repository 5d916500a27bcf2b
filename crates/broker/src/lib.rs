//! Shards of this node: groups by the view, admission, batches, replies, attachments, ephemeral
//! topics. The algorithm is `core`'s, the consensus `consensus`'s; this performs.

mod at_once;
mod audience;
mod broker;
mod confirm;
mod deliver;
mod directory;
mod early;
mod injected;
mod leader_handle;
mod leadership;
mod ledger;
mod machine;
mod messages;
mod metrics;
mod moves;
mod options;
mod pending;
mod presence_link;
mod publish;
mod served;
mod service;
mod shard;
mod shards;
mod shared;
mod snapshots;
mod successors;
mod topic;
mod watched;

pub use broker::{Broker, BuildError, ShardDump, ShardStatus};
pub use metrics::Metrics;
pub use options::{BrokerDeps, BrokerOptions};
