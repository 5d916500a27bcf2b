//! Initialises a group and changes its membership.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use fanfare_core::id::ReplicaId;
use openraft::errors::{self, ClientWriteError, RaftError};
use openraft::{ChangeMembers, EmptyNode};

use super::Group;
use crate::StateMachine;
use crate::raft_types::Types;

/// The reason why a group was not initialised.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitializeError {
    #[error("the replica already has a log")]
    NotEmpty,
    #[error("the replica is not a member")]
    NotMember,
    #[error("the group is not running here")]
    Stopped,
}

/// The reason why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("this replica does not lead; the leader is {leader:?}")]
    NotLeader { leader: Option<ReplicaId> },
    /// Retry once the previous change, or the first entry of a new leader, is committed.
    #[error("another change is in progress")]
    InProgress,
    #[error("the change was refused: {0}")]
    Refused(String),
    #[error("the group is not running here")]
    Stopped,
    /// Leadership was lost or the request timed out. Read the membership again to find the outcome.
    #[error("sent, but the outcome is unknown")]
    Unknown,
}

impl<M: StateMachine> Group<M> {
    /// Sets the group's initial members, which must include this replica. Call this only once for
    /// each group.
    pub async fn initialize(&self, members: BTreeSet<ReplicaId>) -> Result<(), InitializeError> {
        let members: BTreeSet<u64> = members.into_iter().map(|replica| replica.0).collect();
        let begun = self.0.raft.initialize(members).await;
        begun.map_err(|error| match error {
            RaftError::Fatal(_) => InitializeError::Stopped,
            RaftError::APIError(errors::InitializeError::NotAllowed(_)) => {
                InitializeError::NotEmpty
            }
            RaftError::APIError(
                errors::InitializeError::NotInMembers(_)
                | errors::InitializeError::InvalidMembership(_),
            ) => InitializeError::NotMember,
        })
    }

    /// Adds a non-voting replica. Returns when the change is committed, which can be before the
    /// replica has caught up: see [`Status::behind`](crate::Status::behind).
    pub async fn add_learner(&self, replica: ReplicaId) -> Result<(), ChangeError> {
        let node = EmptyNode {};
        self.0.spares.suspend(self.0.clock.now());
        let added = self.0.raft.add_learner(replica.0, node, false).await;
        added.map(drop).map_err(refused)
    }

    /// Replaces the set of voters through joint consensus. Each new voter must already be a learner
    /// or a voter. Former voters are removed from the group.
    pub async fn change_voters(&self, voters: BTreeSet<ReplicaId>) -> Result<(), ChangeError> {
        let voters: BTreeSet<u64> = voters.into_iter().map(|replica| replica.0).collect();
        if voters.len() > 1 {
            self.0.grows.store(true, Ordering::Release);
        }
        self.0.spares.suspend(self.0.clock.now());
        let changed = self.0.raft.change_membership(voters, false).await;
        changed.map(drop).map_err(refused)
    }

    /// Removes learners from the group.
    pub async fn remove_learners(&self, gone: BTreeSet<ReplicaId>) -> Result<(), ChangeError> {
        let gone = gone.into_iter().map(|replica| replica.0).collect();
        let change = ChangeMembers::RemoveNodes(gone);
        self.0.spares.suspend(self.0.clock.now());
        let changed = self.0.raft.change_membership(change, false).await;
        changed.map(drop).map_err(refused)
    }
}

fn refused<M: StateMachine>(error: RaftError<Types<M>, ClientWriteError<Types<M>>>) -> ChangeError {
    let error = match error {
        RaftError::Fatal(_) => return ChangeError::Unknown,
        RaftError::APIError(error) => error,
    };
    match error {
        ClientWriteError::ForwardToLeader(to) => ChangeError::NotLeader {
            leader: to.leader_id.map(ReplicaId),
        },
        ClientWriteError::LogEntryDiscarded(_) => ChangeError::Unknown,
        ClientWriteError::ChangeMembershipError(
            errors::ChangeMembershipError::InProgress(_)
            | errors::ChangeMembershipError::UncommittedLeaderLog(_),
        ) => ChangeError::InProgress,
        ClientWriteError::ChangeMembershipError(other) => ChangeError::Refused(other.to_string()),
        ClientWriteError::PreconditionFailed(other) => ChangeError::Refused(other.to_string()),
    }
}
