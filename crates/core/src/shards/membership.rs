//! Plans the membership changes of a replica group, one step at a time. The group's leader executes
//! the steps, and each can safely be repeated after a crash.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::ReplicaId;

/// A replica that lags by fewer entries than this has caught up. It may vote, and can soon take
/// over.
pub const CAUGHT_UP: u64 = 1_000;

/// The current membership of a group, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub voters: BTreeSet<ReplicaId>,
    pub learners: BTreeSet<ReplicaId>,
    /// True if a change of voters is half done (joint consensus).
    pub joint: bool,
    /// The number of entries by which each replica lags. The lag of unlisted replicas is unknown.
    pub behind: BTreeMap<ReplicaId, u64>,
}

/// The target membership of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The replicas that should be members. All others are removed.
    pub replicas: BTreeSet<ReplicaId>,
    /// The replicas that should vote.
    pub voters: BTreeSet<ReplicaId>,
    /// The replica that should lead.
    pub preferred: Option<ReplicaId>,
}

/// The leader's next membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Add a replica as a learner.
    Learn(ReplicaId),
    /// Make these replicas the voters.
    Vote(BTreeSet<ReplicaId>),
    /// Remove learners that are not in the target.
    Leave(BTreeSet<ReplicaId>),
    /// Transfer the leadership, because the leader itself should not be a voter.
    HandOver(ReplicaId),
}

impl Members {
    fn is_near(&self, replica: ReplicaId) -> bool {
        self.behind
            .get(&replica)
            .is_some_and(|behind| *behind < CAUGHT_UP)
    }
}

/// Returns the next step for the leader `me`. Returns `None` if the target is reached, or if a
/// future voter has not caught up yet.
pub fn next_step(members: &Members, wanted: &Wanted, me: ReplicaId) -> Option<MembershipChange> {
    let Members {
        voters, learners, ..
    } = members;
    let is_member = |id: &&ReplicaId| voters.contains(*id) || learners.contains(*id);
    if let Some(missing) = wanted.replicas.iter().find(|id| !is_member(id)) {
        return Some(MembershipChange::Learn(*missing));
    }
    // A leader that must leave is removed last, after it has become a follower.
    let mut with_me = wanted.voters.clone();
    with_me.insert(me);
    let done = *voters == with_me && !members.joint;
    let can_vote = |id: &ReplicaId| voters.contains(id) || members.is_near(*id);
    if !done && !wanted.voters.is_empty() && with_me.iter().all(can_vote) {
        return Some(MembershipChange::Vote(with_me));
    }
    let gone: BTreeSet<_> = learners.difference(&wanted.replicas).copied().collect();
    if !gone.is_empty() {
        return Some(MembershipChange::Leave(gone));
    }
    if !done || wanted.voters.contains(&me) {
        return None;
    }
    let near = wanted.voters.iter().filter(|id| members.is_near(**id));
    let successor = near.min_by_key(|id| Some(**id) != wanted.preferred);
    successor.copied().map(MembershipChange::HandOver)
}

#[cfg(test)]
mod tests;
