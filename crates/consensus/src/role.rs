//! The role and status that a replica reports, and the errors of proposals and leadership checks.

use fanfare_core::id::{ReplicaId, Term};
use fanfare_core::membership::Members;

/// A replica's current role in its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    /// The highest term seen.
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<ReplicaId>,
    /// Whether this replica is the leader in `term`.
    pub leads: bool,
    /// Whether this replica is the leader and has applied an entry of `term`, so that it may serve
    /// requests for the group.
    pub serves: bool,
}

impl Role {
    /// Applies the knowledge that `leader` has sent an append in `term`. Raft reports a new term only once
    /// the vote is on disk, so a replica whose disk hangs would otherwise claim to lead for the whole stall.
    pub(crate) fn after_append(self, (term, leader): (Term, Option<ReplicaId>)) -> Self {
        match term > self.term {
            true => Self {
                term,
                leader,
                ..Self::default()
            },
            false => self,
        }
    }
}

/// The status of a group as this replica sees it, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub role: Role,
    pub last_index: u64,
    pub committed: u64,
    pub applied: u64,
    pub snapshot: u64,
    /// The last purged entry. A follower that needs entries up to it must receive the snapshot.
    pub purged: u64,
    pub voters: Vec<ReplicaId>,
    /// Whether the group is in joint consensus. `voters` then lists both the old and the new
    /// voters, and each set needs a majority. After a leader crash, this can last until the change
    /// is requested again.
    pub joint: bool,
    pub learners: Vec<ReplicaId>,
    /// Whether this membership is committed, so that no other leader can revert it.
    pub members_committed: bool,
    /// The number of entries that each replica is behind. Only the leader reports this.
    pub behind: Vec<(ReplicaId, u64)>,
}

impl From<&Status> for Members {
    fn from(status: &Status) -> Self {
        Self {
            voters: status.voters.iter().copied().collect(),
            learners: status.learners.iter().copied().collect(),
            joint: status.joint,
            behind: status.behind.iter().copied().collect(),
        }
    }
}

impl Status {
    /// Marks each voter for which `could` returns false as infinitely far behind. Otherwise a
    /// departing leader might wait for a dead voter that was up to date when it last responded.
    pub fn exclude_unready(&mut self, could: impl Fn(ReplicaId) -> bool) {
        for (id, behind) in &mut self.behind {
            if self.voters.contains(id) && !could(*id) {
                *behind = u64::MAX;
            }
        }
    }
}

/// The reason why a proposal has no outcome. The first three variants are definite: the command is
/// not in the log and never will be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error("this replica does not lead; the leader is {leader:?}")]
    NotLeader { leader: Option<ReplicaId> },
    #[error("the leader has no majority")]
    NoQuorum,
    #[error("the group is not running here")]
    Stopped,
    /// Leadership was lost, the deadline passed, or the group stopped. The command may still be
    /// committed, now or later.
    #[error("sent, but the outcome is unknown")]
    Unknown,
}

/// The reason why a replica could not confirm that it is still the leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfirmError {
    #[error("this replica does not lead; the leader is {leader:?}")]
    NotLeader { leader: Option<ReplicaId> },
    #[error("no majority confirmed the leader in time")]
    NoQuorum,
    #[error("the group is not running here")]
    Stopped,
}
