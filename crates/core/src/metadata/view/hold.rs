//! The hold of a cluster that was brought back from a snapshot or from cold copies.
//!
//! Such a cluster has forgotten later revocations and deliveries, so it serves only administrators
//! and calls nobody until an operator resumes it (R3). Meanwhile each shard begins new epochs.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::ShardId;
use crate::view::{Refusal, ShardRow, View};

/// The time of a hold is capped at 68 years, which keeps the version below 2^53 under any clock.
const MAX_SECONDS: u64 = 1 << 31;

/// What a held cluster was brought back from, and how far that has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// When the snapshot was started, in Unix milliseconds. Cold copies have no time.
    pub snapshot_ms: Option<u64>,
    /// The shards that are not restored yet, each with the `seconds` of the `Repair` that its leader
    /// must report.
    pub missing: BTreeMap<ShardId, u64>,
    /// The missing shards whose only replica does not have its files yet, and so must not start.
    pub unloaded: BTreeSet<ShardId>,
    /// Set if the cluster was restored only to export a topic. This hold never ends.
    pub is_scratch: bool,
}

impl Hold {
    /// Returns a hold in which all shards of `view` are missing. A cold copy of an unfinished restore
    /// lacks the same shards as its original.
    pub fn new(view: &View, snapshot_ms: Option<u64>) -> Self {
        Self {
            unloaded: view
                .hold
                .iter()
                .flat_map(|hold| &hold.unloaded)
                .copied()
                .collect(),
            is_scratch: view.is_scratch(),
            snapshot_ms,
            missing: view
                .shards
                .iter()
                .map(|row| (row.id, view.held_at))
                .collect(),
        }
    }
}

impl View {
    /// Returns true from a restore or an adoption until an operator resumes the cluster.
    pub fn is_held(&self) -> bool {
        self.hold.is_some()
    }

    /// Returns true if the cluster is held, and nothing keeps an operator from resuming it.
    pub fn can_resume(&self) -> bool {
        (self.hold.as_ref()).is_some_and(|hold| !hold.is_scratch && hold.missing.is_empty())
    }

    /// Returns true if the cluster was restored only to export a topic.
    pub fn is_scratch(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.is_scratch)
    }

    /// Returns true if the only replica of a restored or recreated shard has no files yet.
    pub fn is_unloaded(&self, shard: ShardId) -> bool {
        (self.hold.as_ref()).is_some_and(|hold| hold.unloaded.contains(&shard))
            || self.shard(shard).is_some_and(ShardRow::awaits_load)
    }

    /// Iterates over the shards for which [`Self::is_unloaded`] holds.
    pub fn unloaded_shards(&self) -> impl Iterator<Item = ShardId> {
        let shards = self.shards.iter().map(|row| row.id);
        shards.filter(|shard| self.is_unloaded(*shard))
    }

    /// If a shard is missing, returns the `seconds` of the `Repair` that it must apply.
    pub fn pending_repair(&self, shard: ShardId) -> Option<u64> {
        self.hold.as_ref()?.missing.get(&shard).copied()
    }

    /// Begins a new hold, in which every shard is missing. `seconds` is the time since 2026.
    pub fn begin_hold(&mut self, seconds: u64, snapshot_ms: Option<u64>) {
        self.held_at = seconds.min(MAX_SECONDS).max(self.held_at.saturating_add(1));
        self.hold = Some(Hold::new(self, snapshot_ms));
        // An edge node that has outlived the old cluster accepts only a later version than its own.
        // The time separates two starts from the same copies.
        let by_time = self.held_at.saturating_mul(Self::REPAIR_STEP);
        self.version = by_time.max(self.version.saturating_add(Self::REPAIR_STEP));
    }

    /// Begins a hold, unless one has begun since the copy was made. All copies of a cluster
    /// therefore share one, even if a node starts after it has ended.
    pub(super) fn adopt_copy(&mut self, after: u64, seconds: u64) -> u64 {
        if self.held_at <= after {
            self.held_at = after;
            // A copy of a cluster that was never resumed is still as old as its snapshot.
            let snapshot_ms = self.hold.as_ref().and_then(|hold| hold.snapshot_ms);
            self.begin_hold(seconds, snapshot_ms);
        }
        self.version
    }

    pub(super) fn restore(&mut self, restored: &Self) -> Result<u64, Refusal> {
        if self.is_bootstrapped() {
            let cluster = self.cluster;
            return Err(Refusal::Bootstrapped { cluster });
        }
        if !restored.is_bootstrapped() || !restored.is_held() {
            return Err(Refusal::BadBootstrap);
        }
        self.clone_from(restored);
        Ok(self.version)
    }

    pub(super) fn shard_loaded(&mut self, shard: ShardId) -> u64 {
        let hold = self.hold.as_mut();
        if hold.is_some_and(|hold| hold.unloaded.remove(&shard)) {
            return self.changed();
        }
        self.version
    }

    pub(super) fn shard_restored(&mut self, shard: ShardId, seconds: u64) -> u64 {
        let pending = self.pending_repair(shard).filter(|own| *own <= seconds);
        let (Some(pending), Some(hold)) = (pending, &mut self.hold) else {
            return self.version;
        };
        if pending == seconds {
            hold.missing.remove(&shard);
        } else {
            // A shard ignores a repair that is older than its last one. That one may predate the
            // hold, if a clock was wrong.
            hold.missing.insert(shard, seconds.saturating_add(1));
        }
        self.changed()
    }

    pub(super) fn resume(&mut self) -> Result<u64, Refusal> {
        let Some(hold) = &self.hold else {
            return Ok(self.version);
        };
        if hold.is_scratch {
            return Err(Refusal::Scratch);
        }
        if let Some(&shard) = hold.missing.keys().next() {
            return Err(Refusal::ShardMissing { shard });
        }
        self.hold = None;
        Ok(self.changed())
    }
}

#[cfg(test)]
mod tests;
