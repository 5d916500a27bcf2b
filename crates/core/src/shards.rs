//! A shard and its leader: the replicated state machine, the decisions of the node that leads it,
//! and what the leader exchanges with edges and with other replicas.

pub mod attach;
pub mod bandwidth;
pub mod budget;
pub mod checksums;
pub(crate) mod chunk_map;
pub mod coalescing;
pub mod dedup;
pub mod deferral;
pub mod ephemeral;
pub mod erasure;
pub mod eviction;
pub mod extent;
pub mod fair;
pub mod healing;
pub mod history;
pub mod lasting;
pub mod leader;
pub mod link;
pub mod load;
pub mod membership;
pub mod outbox;
pub mod overlap;
pub mod pattern_feed;
pub mod pattern_link;
pub mod pins;
pub mod remnant;
pub(crate) mod ring;
pub mod shard;
pub mod topic;
pub mod usage;
