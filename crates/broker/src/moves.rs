//! Derives a shard group's desired membership from the view, and determines how far its followers
//! have caught up. `core::membership` chooses the steps.

use std::collections::BTreeSet;

use fanfare_consensus::Status;
use fanfare_core::id::ReplicaId;
use fanfare_core::membership::{self, Members, Wanted};
pub(crate) use fanfare_core::membership::{CAUGHT_UP, MembershipChange};
use fanfare_core::view::{Replica, ShardRow};

/// Returns the next step for the leader `me`. Returns `None` if the group matches the view, or if a
/// future voter has not caught up yet.
pub(crate) fn next_step(
    row: &ShardRow,
    status: &Status,
    me: ReplicaId,
) -> Option<MembershipChange> {
    let planned: BTreeSet<_> = row.replicas.iter().map(|replica| replica.id).collect();
    if planned.is_empty() || !row.begun {
        return None;
    }
    let wanted = Wanted {
        replicas: planned.clone(),
        voters: planned,
        preferred: row.preferred.and_then(|node| row.replica_on(node)),
    };
    membership::next_step(&Members::from(status), &wanted, me)
}

/// Marks a learner as infinitely far behind if it lacks entries that the leader had at the last
/// upkeep, a second ago (`previous_last_index`). Such a learner might never catch up.
pub(crate) fn discount_slow_learners(status: &mut Status, previous_last_index: Option<u64>) {
    for (id, behind) in &mut status.behind {
        let has = status.last_index.saturating_sub(*behind);
        if status.learners.contains(id)
            && previous_last_index.is_none_or(|previous_last_index| has < previous_last_index)
        {
            *behind = u64::MAX;
        }
    }
}

/// Returns the replicas of `leaving` whose removal the group has committed, according to its
/// leader.
pub(crate) fn left<'a>(
    leaving: impl Iterator<Item = &'a Replica>,
    status: &Status,
) -> Vec<ReplicaId> {
    if status.joint || !status.members_committed || status.voters.is_empty() {
        return Vec::new();
    }
    let ids = leaving.map(|replica| replica.id);
    ids.filter(|id| !status.voters.contains(id) && !status.learners.contains(id))
        .collect()
}

/// Returns whether a removed replica may stop, which is when the membership that it knows consists
/// only of other replicas.
pub(crate) fn has_left(status: &Status, me: ReplicaId) -> bool {
    let known = !status.voters.is_empty();
    known && !status.joint && !status.voters.contains(&me) && !status.learners.contains(&me)
}

#[cfg(test)]
mod random_tests;

#[cfg(test)]
mod tests;
