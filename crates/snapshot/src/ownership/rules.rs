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
    /// The owner before, if its name was unknown, so that this one may yet turn out to be a copy.
    unnamed: Option<Cluster>,
}

impl Owner {
    pub(super) fn first(cluster: Cluster) -> Self {
        Self::new(cluster, None, Claim::Create)
    }

    pub(super) fn new(cluster: Cluster, previous: Option<&Self>, claim: Claim) -> Self {
        let unnamed = match previous.filter(|_| claim != Claim::Explicit) {
            Some(owner) if owner.cluster.is(&cluster) => owner.unnamed.clone(),
            Some(owner) if owner.cluster.name.is_none() => Some(owner.cluster.clone()),
            Some(_) | None => None,
        };
        let latest_held_at = previous
            .map_or(0, |owner| owner.latest_held_at)
            .max(cluster.held_at);
        Self {
            cluster,
            latest_held_at,
            unnamed,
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
        if claim == Claim::Explicit {
            None
        } else if self.cluster.is(other) {
            (other.repairs < self.cluster.repairs)
                .then_some("as it was before a repair. Stop the nodes that the repair gave up")
        } else if names.is_some_and(|(own, other)| own != other) {
            let is_original = self.unnamed.as_ref().is_some_and(|former| former.is(other));
            (!is_original).then_some("which has another name. A copy needs a repository of its own")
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
