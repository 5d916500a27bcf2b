//! The part of `fanfare.v1.ClusterAdmin` that reports, scrubs and repairs the history files.

use std::time::Duration;

use fanfare_types::id::{Generation, ShardId};

use crate::caller::{Caller, Reply};
use crate::convert::wire::{Millis, wire};
use crate::pb::v1 as pb;

/// Maintains the history files. The implementation must check that the caller has the `admin`
/// grant.
pub trait HistoryAdmin: Send + Sync + 'static {
    /// Requests a scrub of this node's replicas that begins after this call, and returns at once.
    fn start_scrub(&self, caller: Caller) -> Reply<ScrubStatus>;

    /// Returns the progress of the requested scrubs.
    fn scrub_status(&self, caller: Caller) -> Reply<ScrubStatus>;

    /// Turns the messages of a shard that no replica can read into a `data_loss` gap, and returns
    /// the number of affected topics. This node must lead the shard.
    fn accept_damage(&self, caller: Caller, shard: ShardId) -> Reply<u64>;

    /// Puts this node's unconfirmed budget into effect, if it has this many bytes.
    fn confirm_budget(&self, caller: Caller, bytes: u64) -> Reply<()>;
}

/// The history on one storage node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeStorage {
    /// The cluster's feature level, as this node knows it. History is in files from level 9.
    pub level: u32,
    /// The bytes of its history files.
    pub disk_bytes: u64,
    /// Its `history.disk`. Below level 9, this is the value that an upgrade would give it now.
    pub disk_budget_bytes: u64,
    /// The bytes of durable messages in its memory.
    pub memory_bytes: u64,
    /// The free space of its volume above `log.reserve`, if known.
    pub free_bytes: Option<u64>,
    /// The longest time since one of its replicas was scrubbed, or `None` if none has been.
    pub scrub_age: Option<Duration>,
    /// The shards with damage that has not been healed, each with a text that names the file.
    pub damage: Vec<(ShardId, String)>,
    /// Its new `history.disk` (below level 9, `history.budget`) if that waits for confirmation, and
    /// otherwise 0.
    pub unconfirmed_budget_bytes: u64,
    /// A text that says what that budget would trim.
    pub unconfirmed_budget_loss: String,
    /// The time since the newest finished snapshot of the cluster started, if there is one.
    pub snapshot_age: Option<Duration>,
}

/// The progress of the scrubs that operators have requested from one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubStatus {
    /// The node's generation. A restart forgets all requests.
    pub generation: Generation,
    /// The number of requests in this generation.
    pub requested: u64,
    /// How many of these requests are done.
    pub finished: u64,
    /// The number of replicas on the node.
    pub replicas: u32,
    /// How many of them the running scrub has completed.
    pub scrubbed: u32,
    /// What the last finished scrub could not verify or erase.
    pub problems: Vec<String>,
}

wire! {
    NodeStorage as {
        level, disk_bytes, disk_budget_bytes, memory_bytes, free_bytes, scrub_age: scrub_age_ms, damage,
        unconfirmed_budget_bytes, unconfirmed_budget_loss, snapshot_age: snapshot_age_ms
    } = pb::NodeStorage {
        level, disk_bytes, disk_budget_bytes, memory_bytes, free_bytes, scrub_age_ms in Millis, damage,
        unconfirmed_budget_bytes, unconfirmed_budget_loss, snapshot_age_ms in Millis
    }
    (ShardId, String) as (shard, detail) = pb::Damage { shard, detail }
    ScrubStatus = pb::ScrubStatus { generation, requested, finished, replicas, scrubbed, problems }
    u64 as topics = pb::AcceptDamageResponse { topics }
    u64 as bytes = pb::ConfirmBudgetRequest { bytes }
    () as () = pb::ConfirmBudgetResponse {}
}
