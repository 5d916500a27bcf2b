//! Conversions for the status of history files and of scrubs.

use fanfare_core::id::ShardId;

use super::wire::{Millis, wire};
use crate::pb::v1 as pb;
use crate::storage::{NodeStorage, ScrubStatus};

wire! {
    NodeStorage as {
        level, disk_bytes, disk_budget_bytes, memory_bytes, free_bytes, scrub_age: scrub_age_ms, damage,
        unconfirmed_budget_bytes, unconfirmed_budget_loss
    } = pb::NodeStorage {
        level, disk_bytes, disk_budget_bytes, memory_bytes, free_bytes, scrub_age_ms in Millis, damage,
        unconfirmed_budget_bytes, unconfirmed_budget_loss
    }
    (ShardId, String) as (shard, detail) = pb::Damage { shard, detail }
    ScrubStatus = pb::ScrubStatus { generation, requested, finished, replicas, scrubbed, problems }
    u64 as topics = pb::AcceptDamageResponse { topics }
}
