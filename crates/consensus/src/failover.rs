//! Elects a new leader without waiting for timers if the old leader's process has exited.
//!
//! When the leader's stream of appends ends, a follower calls the leader. If the connection is
//! refused, the follower is an *orphan*: it ignores the leader's lease, both as a candidate and as a
//! voter, until it hears from a leader again. A candidate still needs the pre-votes of a majority,
//! so a follower whose own link is broken cannot depose a healthy leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::id::ReplicaId;
use fanfare_host::{Clock, within};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::machine::Raft;
use crate::raft_types::{LogId, Types, Vote, log_id};
use crate::{Call, GroupId, Kind, Log, Route, StateMachine, Transport, TransportError, format};

/// A follower never ignores the lease of a leader that it heard from within this time. Leaders of
/// earlier releases rely on that, because they may date an acknowledgement up to 50 ms too late.
const MIN_SILENCE: Duration = Duration::from_millis(100);
/// The interval between calls to the leader, and between the turns of two candidates. It is long
/// enough for an election on a healthy disk, which avoids split votes.
const TURN: Duration = Duration::from_millis(100);
/// The number of turns after which a follower leaves the election to its timers.
const MAX_TURNS: usize = 10;

/// What a follower knows about the process of its leader.
#[derive(Debug, Default)]
struct Evidence {
    /// When the last append or heartbeat arrived.
    heard_at: Duration,
    /// The vote for a leader that has refused a connection since then.
    refused: Option<Vote>,
    /// When this replica last granted a pre-vote as an orphan.
    granted_at: Option<Duration>,
}

/// One replica's part in early elections.
pub(crate) struct Failover<M: StateMachine> {
    raft: Raft<M>,
    log: Log,
    wire: Arc<dyn Transport>,
    clock: Arc<dyn Clock>,
    group: GroupId,
    replica: ReplicaId,
    evidence: Mutex<Evidence>,
    check_requested: Notify,
}

impl<M: StateMachine> Failover<M> {
    pub(crate) fn new(
        raft: Raft<M>,
        log: Log,
        wire: Arc<dyn Transport>,
        clock: Arc<dyn Clock>,
        (group, replica): (GroupId, ReplicaId),
    ) -> Self {
        Self {
            raft,
            log,
            wire,
            clock,
            group,
            replica,
            evidence: Mutex::default(),
            check_requested: Notify::new(),
        }
    }

    /// Records an append or a heartbeat.
    pub(crate) fn on_append(&self) {
        *self.evidence.lock() = Evidence {
            heard_at: self.clock.now(),
            ..Evidence::default()
        };
    }

    /// Makes this replica find out whether its leader's process has exited.
    pub(crate) fn check_leader(&self) {
        self.check_requested.notify_one();
    }

    /// Returns true if the leader that this replica follows has refused a connection and is silent.
    pub(crate) fn is_orphan(&self) -> bool {
        let (vote, evidence) = (self.vote(), self.evidence.lock());
        evidence.refused == Some(vote) && self.clock.now() >= evidence.heard_at + MIN_SILENCE
    }

    /// Responds to a pre-vote if this replica is an orphan. openraft would reject it because of the
    /// lease.
    pub(crate) fn pre_vote(
        &self,
        request: &VoteRequest<Types<M>>,
    ) -> Option<VoteResponse<Types<M>>> {
        if !self.is_orphan() {
            // The candidate may be right, and a follower of an idle group may have no stream.
            self.check_leader();
            return None;
        }
        let (vote, last) = (self.vote(), self.last_log_id());
        let granted =
            request.vote.leader_id.term > vote.leader_id.term && request.last_log_id >= last;
        if granted {
            self.evidence.lock().granted_at = Some(self.clock.now());
        }
        Some(VoteResponse::new(vote, last, granted))
    }

    /// Performs the checks that [`Self::check_leader`] requests. This never returns.
    pub(crate) async fn run(&self) {
        loop {
            self.check_requested.notified().await;
            self.replace_leader_if_gone().await;
        }
    }

    async fn replace_leader_if_gone(&self) {
        let (vote, leader, voters) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let voters = metrics.membership_config.membership().get_joint_config();
            (metrics.vote, metrics.current_leader, voters.clone())
        };
        let Some(leader) = leader.filter(|leader| *leader != self.replica.0) else {
            return;
        };
        let mut candidates: BTreeSet<u64> = voters.iter().flatten().copied().collect();
        candidates.remove(&leader);
        let Some(rank) = candidates.iter().position(|id| *id == self.replica.0) else {
            return;
        };
        let mut turn_at = self.clock.now();
        for turn in 0..MAX_TURNS {
            let heard_at = self.evidence.lock().heard_at;
            match self.request_pre_vote(leader, vote).await {
                Ok(_) => return,
                Err(TransportError::Refused(_)) => {
                    let mut evidence = self.evidence.lock();
                    if evidence.heard_at == heard_at {
                        evidence.refused = Some(vote);
                    }
                }
                // The first call may still have used the broken connection.
                Err(_) => {}
            }
            turn_at += TURN;
            self.clock.sleep_until(turn_at).await;
            if self.vote() != vote {
                return;
            }
            if turn % candidates.len() == rank
                && self.may_campaign()
                && self.wins_pre_vote(vote, &candidates, &voters).await
                && self.may_campaign()
            {
                tracing::info!(group = ?self.group, leader, "the leader's process is gone: starting an election");
                // An error means that the replica has stopped.
                self.raft.trigger().elect(false).await.ok();
                return;
            }
        }
    }

    /// Returns true if this replica is an orphan, and has not just granted a pre-vote.
    fn may_campaign(&self) -> bool {
        let granted_at = self.evidence.lock().granted_at;
        self.is_orphan() && granted_at.is_none_or(|at| self.clock.now() >= at + 2 * TURN)
    }

    /// Returns true once a majority of each set of `voters` would vote for this replica.
    async fn wins_pre_vote(
        &self,
        vote: Vote,
        candidates: &BTreeSet<u64>,
        voters: &[BTreeSet<u64>],
    ) -> bool {
        let others = candidates.iter().filter(|id| **id != self.replica.0);
        let mut responses: FuturesUnordered<_> = others
            .map(|&id| async move { (id, self.request_pre_vote(id, vote).await) })
            .collect();
        let mut granted = BTreeSet::from([self.replica.0]);
        while let Some((id, response)) = responses.next().await {
            let response = response.ok().map(format::read_vote_response::<M>);
            if matches!(response, Some(Ok(response)) if response.vote_granted) {
                granted.insert(id);
            }
            let has_majority =
                |set: &BTreeSet<u64>| set.intersection(&granted).count() > set.len() / 2;
            if voters.iter().all(has_majority) {
                return true;
            }
        }
        false
    }

    /// Asks a replica for a pre-vote in the term after `vote`. This changes nothing there.
    async fn request_pre_vote(&self, to: u64, vote: Vote) -> Result<Bytes, TransportError> {
        let next = Vote::new(vote.leader_id.term + 1, self.replica.0);
        let call = self.wire.call(Call {
            route: Route {
                group: self.group,
                from: self.replica,
                to: ReplicaId(to),
            },
            kind: Kind::PreVote,
            body: format::vote_request::<M>(&VoteRequest::new(next, self.last_log_id())),
        });
        let response = within(&*self.clock, 2 * TURN, call).await;
        response.unwrap_or(Err(TransportError::Timeout))
    }

    /// Returns this replica's current vote.
    pub(crate) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    fn last_log_id(&self) -> Option<LogId> {
        self.log.extent(self.replica.0).last.map(log_id)
    }
}

#[cfg(test)]
mod tests;
