//! Decides whether a cluster may become the owner of a repository.

use fanfare_core::shard::repair_seconds;
use serde::{Deserialize, Serialize};

use crate::manifest::Cluster;

/// The occasion on which a cluster asks for a repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// It takes a snapshot. That completes a takeover for which `resume` had no access.
    Create,
    /// Its hold has just ended.
    Resume,
    /// An operator says so.
    Explicit,
}

/// The contents of the owner's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Owner {
    pub(super) cluster: Cluster,
    /// The latest `held_at` of all owners so far, so that none of them returns by itself.
    latest_held_at: u64,
}

impl Owner {
    pub(super) fn new(cluster: Cluster, previous: Option<&Self>) -> Self {
        let latest_held_at = previous
            .map_or(0, |owner| owner.latest_held_at)
            .max(cluster.held_at);
        Self {
            cluster,
            latest_held_at,
        }
    }

    /// Returns why a relative may not take over. `active_ms` is the start of the owner's last snapshot.
    pub(super) fn objection(
        &self,
        other: &Cluster,
        claim: Claim,
        active_ms: u64,
    ) -> Option<&'static str> {
        let names = self.cluster.name.as_ref().zip(other.name.as_ref());
        if claim == Claim::Explicit || self.cluster.is(other) {
            None
        } else if names.is_some_and(|(own, other)| own != other) {
            Some("which has another name. A copy needs a repository of its own")
        } else if other.held_at <= self.latest_held_at {
            Some("which it has replaced. Stop the old cluster")
        } else if claim == Claim::Resume && names.is_none() {
            Some("which may be a copy, because an older release has not recorded the name")
        } else if claim == Claim::Create && repair_seconds(active_ms) > other.held_at {
            Some("which was restored before the owner's last snapshot")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests;
