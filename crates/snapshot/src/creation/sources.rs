//! Decides which replica a shard is copied from.
//!
//! The replicas of a shard have different files, so only the same one makes a snapshot incremental.
//! The choice therefore never depends on which of them leads.

use std::collections::BTreeMap;

use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_rpc::snapshots::Source;

/// How often one replica is tried. A node that restarts loses its pins, and may be the only one.
const MAX_ATTEMPTS: u32 = 3;

/// The attempts to copy one shard.
pub(super) struct Attempts {
    shard: ShardId,
    /// The replica of the previous snapshot.
    previous: Option<ReplicaId>,
    /// How often each replica has failed, and the last reason.
    failures: BTreeMap<ReplicaId, (u32, String)>,
}

impl Attempts {
    pub(super) fn new(shard: ShardId, previous: Option<ReplicaId>) -> Self {
        Self {
            shard,
            previous,
            failures: BTreeMap::new(),
        }
    }

    /// Returns the replica to try next, or `None` if all have failed too often.
    pub(super) fn choose<'a>(&self, sources: &'a [Source]) -> Option<&'a Source> {
        // Beginning at another place for each shard spreads the first snapshot over the nodes.
        let in_turn = sources.iter().cycle().skip(self.shard.0 as usize);
        let usable = (in_turn.take(sources.len())).filter(|one| self.count(one) < MAX_ATTEMPTS);
        usable.min_by_key(|one| (self.count(one), Some(one.replica) != self.previous))
    }

    /// Returns how often a replica has failed.
    pub(super) fn count(&self, source: &Source) -> u32 {
        let failed = self.failures.get(&source.replica);
        failed.map_or(0, |(count, _)| *count)
    }

    pub(super) fn fail(&mut self, source: &Source, why: &str) {
        let failed = (
            self.count(source) + 1,
            format!("{}: {why}", source.node_name),
        );
        self.failures.insert(source.replica, failed);
    }

    /// Describes the last failure of each replica.
    pub(super) fn reasons(&self) -> String {
        let reasons: Vec<&str> = self
            .failures
            .values()
            .map(|(_, why)| why.as_str())
            .collect();
        reasons.join("; ")
    }
}

#[cfg(test)]
mod tests;
