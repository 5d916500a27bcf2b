//! Proposes commands, and confirms leadership for linearizable reads.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{ReplicaId, Term};
use fanfare_core::injected::bug;
use fanfare_host::{Clock, within as with_timeout};
use openraft::ReadPolicy;
use openraft::errors::{
    ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError,
};
use openraft::impls::OneshotResponder;
use openraft::raft::ClientWriteResult;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;

use super::Group;
use crate::network::Spares;
use crate::raft_types::{CommittedLeaderId, Encoded, Types, position};
use crate::{ConfirmError, LogPosition, ProposeError, StateMachine};

/// A submitted command whose outcome is pending. Dropping this does not cancel the command.
#[must_use = "only the outcome says whether the command was committed"]
pub struct Proposal<M: StateMachine> {
    response: tokio::sync::oneshot::Receiver<ClientWriteResult<Types<M>>>,
    clock: Arc<dyn Clock>,
    spares: Arc<Spares>,
}

impl<M: StateMachine> Proposal<M> {
    /// Waits up to `within` for the command to be applied on this replica. Any error other than
    /// `Unknown` guarantees that the command is not in the log and never will be.
    pub async fn outcome(
        self,
        within: Duration,
    ) -> Result<(LogPosition, M::Outcome), ProposeError> {
        let (clock, mut response) = (self.clock, self.response);
        let (began, soon) = (
            clock.now(),
            within.min(self.spares.slow_commit(clock.is_cpu_busy())),
        );
        let response = match with_timeout(clock.as_ref(), soon, &mut response).await {
            Some(response) => Some(response),
            None => {
                self.spares.on_slow_commit(clock.now());
                with_timeout(clock.as_ref(), within - soon, response).await
            }
        };
        let Some(Ok(response)) = response else {
            return Err(ProposeError::Unknown);
        };
        match response {
            Ok(applied) => {
                let took = clock.now().saturating_sub(began);
                self.spares.record_commit_time(took);
                let at = position(&applied.log_id);
                let outcome = applied.data.into_outcome().ok_or(ProposeError::Unknown)?;
                Ok((at, outcome))
            }
            Err(ClientWriteError::ForwardToLeader(to)) => Err(to_propose_error::<M>(&to)),
            Err(
                ClientWriteError::LogEntryDiscarded(_)
                | ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_),
            ) => Err(ProposeError::Unknown),
        }
    }
}

impl<M: StateMachine> Group<M> {
    /// Proposes `command` if this replica is the leader in `term`, and waits up to `within` for it
    /// to be applied here.
    ///
    /// Concurrent calls are not ordered: use [`submit`](Self::submit) for that. Any error other
    /// than `Unknown` guarantees that the command is not in the log and never will be.
    pub async fn propose(
        &self,
        term: Term,
        command: M::Command,
        within: Duration,
    ) -> Result<(LogPosition, M::Outcome), ProposeError> {
        let proposed = async {
            self.wait_for_lease().await;
            self.submit(term, command).await?.outcome(within).await
        };
        let outcome = with_timeout(self.0.clock.as_ref(), within, proposed).await;
        outcome.unwrap_or(Err(ProposeError::Unknown))
    }

    /// Submits `command`, which is appended if this replica is the leader in `term`.
    ///
    /// Commands are appended in order if each call starts after the previous one has returned. This
    /// only waits for room in openraft's queue, and only fails with `Stopped`. The caller should
    /// [wait for the lease](Self::wait_for_lease) first.
    pub async fn submit(
        &self,
        term: Term,
        command: M::Command,
    ) -> Result<Proposal<M>, ProposeError> {
        let bytes = self.0.handler.codec.encode(&command);
        let encoded = Encoded {
            bytes,
            command: Some(Arc::new(command)),
        };
        let (responder, response) = OneshotResponder::new_pair();
        let request = self
            .0
            .raft
            .write(encoded)
            .with_leader(CommittedLeaderId::new(term.0));
        // An error here means that openraft's core has stopped, so it never saw the command.
        let sent = request.responder(responder).await;
        sent.map_err(|_| ProposeError::Stopped)?;
        Ok(Proposal {
            response,
            clock: Arc::clone(&self.0.clock),
            spares: Arc::clone(&self.0.spares),
        })
    }

    /// Confirms with a majority that this replica is still the leader (ReadIndex), and waits until
    /// all previously committed entries are applied here. Times out after `within`.
    pub async fn confirm(&self, within: Duration) -> Result<LogPosition, ConfirmError> {
        // Injected bug: a serving leader skips the quorum check.
        if bug("B3") && self.0.role.borrow().serves {
            let applied = self.0.raft.metrics().borrow_watched().last_applied;
            return applied.map_or(Err(ConfirmError::NoQuorum), |id| Ok(position(&id)));
        }
        let confirmed = async {
            let requested = self.0.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
            let linearizer = requested.map_err(to_confirm_error::<M>)?;
            let ready = linearizer.await_ready(&self.0.raft).await;
            let state = ready.map_err(|_| ConfirmError::Stopped)?;
            if self.is_stalled() {
                return Err(ConfirmError::NotLeader { leader: None });
            }
            Ok(position(state.read_log_id().log_id()))
        };
        let result = with_timeout(self.0.clock.as_ref(), within, confirmed).await;
        result.unwrap_or(Err(ConfirmError::NoQuorum))
    }
}

/// Converts a redirect into an error. openraft redirects before it appends, so the command is
/// definitely not in the log.
fn to_propose_error<M: StateMachine>(to: &ForwardToLeader<Types<M>>) -> ProposeError {
    match to.reason {
        ForwardReason::LeaseExpired => ProposeError::NoQuorum,
        ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => ProposeError::NotLeader {
            leader: to.leader_id.map(ReplicaId),
        },
    }
}

fn to_confirm_error<M: StateMachine>(
    error: RaftError<Types<M>, LinearizableReadError<Types<M>>>,
) -> ConfirmError {
    match error {
        RaftError::Fatal(_) => ConfirmError::Stopped,
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => ConfirmError::NoQuorum,
        RaftError::APIError(LinearizableReadError::ForwardToLeader(to)) => match to.reason {
            ForwardReason::LeaseExpired => ConfirmError::NoQuorum,
            ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => {
                ConfirmError::NotLeader {
                    leader: to.leader_id.map(ReplicaId),
                }
            }
        },
    }
}
