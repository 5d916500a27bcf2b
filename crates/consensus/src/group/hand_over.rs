//! Deliberate leadership transfer: checks whether a follower can take over, and hands leadership to
//! it. The caller decides what happens to drafts in the meantime.

use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_core::id::{ReplicaId, Term};
use fanfare_host::within as in_time;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use openraft::{Instant as _, RaftMetrics, ServerState};

use super::Group;
use crate::StateMachine;
use crate::raft_types::Types;

/// The reason why leadership was not transferred. No request was sent, so the leader is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandOverError {
    #[error("this replica does not lead; the leader is {leader:?}")]
    NotLeader { leader: Option<ReplicaId> },
    /// The successor is unresponsive or not a voter, or the log was not fully replicated and
    /// applied in time.
    #[error("the new leader cannot take over now")]
    NotReady,
    #[error("the group is not running here")]
    Stopped,
}

/// How ready a successor is to take over from this leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Readiness {
    /// Every entry is applied here and stored on the successor.
    Ready,
    /// The successor is a responsive voter, but some entries are not yet replicated or applied.
    Near,
    /// The successor is not a voter, or has not responded recently.
    Unfit,
    /// This replica is no longer the leader.
    Deposed,
}

impl<M: StateMachine> Group<M> {
    /// Returns true if `successor` could take over almost immediately: this replica is the leader,
    /// and `successor` is a voter that has responded to the latest heartbeats and is fewer than
    /// `entries` entries behind.
    #[must_use]
    pub fn could_take_over(&self, successor: ReplicaId, entries: u64) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let found = readiness::<M>(&metrics, successor, self.0.config.max_ack_age());
        matches!(found, Readiness::Ready | Readiness::Near)
            && lag::<M>(&metrics, successor) < entries
    }

    /// Transfers leadership to `successor` once every entry is applied here and stored there,
    /// waiting at most `within`. The caller must not propose anything meanwhile.
    ///
    /// An error means that no request was sent. After success, this replica accepts no more
    /// proposals in its term, whatever the outcome. If the successor dies, the group elects a
    /// leader after a timeout. Watch `role` for the result.
    pub async fn hand_over(
        &self,
        successor: ReplicaId,
        within: Duration,
    ) -> Result<(), HandOverError> {
        self.0.spares.suspend(self.0.clock.now());
        let ready = in_time(self.0.clock.as_ref(), within, self.ready_for(successor)).await;
        ready.unwrap_or(Err(HandOverError::NotReady))?;
        let sent = self.0.raft.trigger().transfer_leader(successor.0).await;
        sent.map_err(|_| HandOverError::Stopped)
    }

    /// Returns true if the leader of the previous term asked this replica to take over, so `term`
    /// began with a transfer and not with a leader failure.
    #[must_use]
    pub fn was_chosen_to_lead(&self, term: Term) -> bool {
        let previous = self.0.handler.handed_over_in.load(Ordering::Relaxed);
        previous > 0 && previous + 1 == term.0
    }

    async fn ready_for(&self, successor: ReplicaId) -> Result<(), HandOverError> {
        let mut metrics = self.0.raft.metrics();
        loop {
            let (found, leader) = {
                let metrics = metrics.borrow_watched();
                let found = readiness::<M>(&metrics, successor, self.0.config.max_ack_age());
                (found, metrics.current_leader.map(ReplicaId))
            };
            match found {
                Readiness::Ready => return Ok(()),
                Readiness::Unfit => return Err(HandOverError::NotReady),
                Readiness::Deposed => return Err(HandOverError::NotLeader { leader }),
                Readiness::Near => {}
            }
            let changed = metrics.changed().await;
            changed.map_err(|_| HandOverError::Stopped)?;
        }
    }
}

fn readiness<M: StateMachine>(
    metrics: &RaftMetrics<Types<M>>,
    successor: ReplicaId,
    silence: Duration,
) -> Readiness {
    if metrics.state != ServerState::Leader || metrics.running_state.is_err() {
        return Readiness::Deposed;
    }
    let mut voters = metrics.membership_config.voter_ids();
    let votes = voters.any(|id| id == successor.0);
    let contact = metrics.heartbeat.as_ref();
    let contact = contact.and_then(|of| *of.get(&successor.0)?);
    let lately = contact.is_some_and(|at| at.elapsed() < silence);
    if successor.0 == metrics.id || !votes || !lately {
        return Readiness::Unfit;
    }
    let applied = metrics.last_applied.map(|id| id.index);
    if applied == metrics.last_log_index && lag::<M>(metrics, successor) == 0 {
        Readiness::Ready
    } else {
        Readiness::Near
    }
}

/// Returns the number of the leader's entries that are not known to be stored on `successor`.
fn lag<M: StateMachine>(metrics: &RaftMetrics<Types<M>>, successor: ReplicaId) -> u64 {
    let matched = metrics.replication.as_ref();
    let matched = matched.and_then(|of| *of.get(&successor.0)?);
    let next = matched.map_or(0, |id| id.index + 1);
    let end = metrics.last_log_index.map_or(0, |last| last + 1);
    end.saturating_sub(next)
}

#[cfg(test)]
mod tests;
