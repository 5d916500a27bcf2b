//! Tests of cluster membership, with real Raft groups in one process.

mod begin;
mod change;
mod cold_copies;
mod comeback;
mod differing;
mod directories;
mod levels;
mod members;
mod names;
mod net;
mod removed;
mod restore;
mod snapshots;
mod world;

use fanfare_core::checksums::StateChecksums;
use fanfare_core::id::{ReplicaId, ShardId, Term};
use fanfare_core::rule::CreatePolicy;
use fanfare_core::view::Command;
use fanfare_rpc::members::ReplicaStatus;

const THREE: [&str; 3] = ["n1", "n2", "n3"];

fn policy(max_topics: u64) -> Command {
    Command::SetCreatePolicy {
        create: CreatePolicy::Explicit,
        max_topics,
    }
}

/// Returns the report of a leader in term 1, given how far each other replica is behind.
pub(crate) fn leader_report(
    shard: ShardId,
    replica: ReplicaId,
    applied: u64,
    behind: impl IntoIterator<Item = (ReplicaId, u64)>,
) -> ReplicaStatus {
    ReplicaStatus {
        shard,
        replica,
        term: Term(1),
        leads: true,
        applied,
        behind: behind.into_iter().collect(),
        checksums: StateChecksums::default(),
        voters: None,
        bytes: 0,
        damaged: false,
        replication: Default::default(),
    }
}
