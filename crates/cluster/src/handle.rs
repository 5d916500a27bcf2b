//! The handle through which the rest of the node proposes commands, and reads the view, the leader
//! and the state of other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::{Identity, Status};
use fanfare_core::id::NodeId;
use fanfare_core::placement;
use fanfare_core::view::{Command, Outcome, Refusal, Replica, View};
use fanfare_host::Clock;
use fanfare_rpc::members::{HandOver, Heartbeat, ProposeError};
use tokio::sync::watch;

use crate::heartbeats::PeerState;
use crate::registration::Registration;
use crate::shared::Shared;
use crate::{ProposeFailed, StartError};

/// A running node's handle to the cluster metadata. Clones share the same state.
#[derive(Clone)]
pub struct ClusterHandle {
    shared: Arc<Shared>,
    identity: Identity,
}

impl ClusterHandle {
    pub(crate) fn new(shared: Arc<Shared>, identity: Identity) -> Self {
        Self { shared, identity }
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Returns this node's identity, with its current generation.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Proposes `command` to the metadata leader, with the configured timeout. The outcome may be a
    /// refusal.
    ///
    /// On `Ok`, the leader has applied the command. To see it in [`ClusterHandle::view`], wait for
    /// the outcome's version.
    pub async fn propose(&self, command: &Command) -> Result<Outcome, ProposeFailed> {
        let time = self.shared.config.times.propose;
        self.shared.propose(command, time).await
    }

    /// Returns the highest feature level that this binary supports.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.shared.config.level
    }

    /// Returns a channel with the latest applied view. Its version is 0 until there is one.
    #[must_use]
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.shared.views.subscribe()
    }

    /// Returns the metadata leader, as far as this node knows.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.shared.leader()
    }

    /// Returns how often another process has used this node's name. Such a process usually runs on
    /// a copy of the data directory, and is refused.
    #[must_use]
    pub fn duplicate_names(&self) -> u64 {
        let shared = &self.shared;
        shared.duplicate_names.count(shared.deps.clock().now())
    }

    /// Returns true if metadata changes reach this node: either it is the leader and has a
    /// majority, or the calls of the leader that it knows arrive.
    #[must_use]
    pub fn has_leader_contact(&self) -> bool {
        let shared = &self.shared;
        match (shared.leader(), shared.group()) {
            (Some(leader), Some(group)) if leader == self.identity.node => {
                group.has_quorum_contact()
            }
            (Some(leader), _) => {
                let now = shared.deps.clock().now();
                shared.callers.lock().is_alive(leader, now)
            }
            (None, _) => false,
        }
    }

    /// Returns the status of this node's metadata replica.
    #[must_use]
    pub fn status(&self) -> Status {
        let group = self.shared.group();
        group.map(|group| group.status()).unwrap_or_default()
    }

    /// Waits until this node has applied a view that records its current start. On error, the node
    /// must exit.
    pub async fn ready(&self) -> Result<Arc<View>, StartError> {
        let mut registration = self.shared.registration.subscribe();
        let ended = tokio::select! {
            biased;
            () = self.shared.deps.stop.cancelled() => return Err(StartError::Stopped),
            ended = registration.wait_for(|r| *r != Registration::Pending) => {
                ended.map_err(|_| StartError::Stopped)?.clone()
            }
        };
        match ended {
            Registration::Refused(Refusal::BinaryTooOld { level }) => {
                let known = self.shared.config.level;
                Err(StartError::BinaryTooOld { level, known })
            }
            Registration::Copied(verdict) => {
                Err(self.shared.copied(self.identity.before(), verdict))
            }
            Registration::Refused(refusal) | Registration::Evicted(refusal) => {
                Err(StartError::Refused(refusal))
            }
            Registration::Done | Registration::Pending => {
                Ok(Arc::clone(&self.shared.views.borrow()))
            }
        }
    }

    /// Returns the heartbeat that this node would send now.
    #[must_use]
    pub fn heartbeat(&self) -> Heartbeat {
        self.shared.own_heartbeat()
    }

    /// Returns the state of the other nodes, based on their heartbeats.
    #[must_use]
    pub fn seen(&self) -> BTreeMap<NodeId, PeerState> {
        self.shared.seen()
    }

    /// Returns the live nodes whose disks are full, which may include this one.
    #[must_use]
    pub fn full(&self) -> BTreeSet<NodeId> {
        self.shared.full()
    }

    /// Returns how many milliseconds each live node's clock, including this one's, is ahead of the
    /// majority.
    #[must_use]
    pub fn clocks(&self) -> BTreeMap<NodeId, i64> {
        self.shared.clocks()
    }

    /// Marks this node as draining until its next start. A draining node should lead no shards and
    /// get no new sessions.
    pub async fn drain(&self) -> Result<Outcome, ProposeFailed> {
        // Raise the data directory's renewal count once more, so that any copy made during this run
        // is detected as stale.
        self.shared.renewals.request_renewal();
        let Identity {
            node, generation, ..
        } = self.identity;
        self.propose(&Command::Draining { node, generation }).await
    }

    /// Returns a channel with the metadata leader's latest transfer request. Only the replica that
    /// leads that shard in that term acts on it.
    #[must_use]
    pub fn handovers(&self) -> watch::Receiver<Option<HandOver>> {
        self.shared.hand_over_request.subscribe()
    }

    /// Waits until this node must exit without having been asked to stop. There are two causes:
    ///
    /// - Its metadata replica stopped because its log is corrupt or unreadable. Nothing is changed,
    ///   and the next start reports the problem.
    /// - The cluster continued without this node while it was cut off, and now refuses it.
    pub async fn failed(&self) -> StartError {
        tokio::select! {
            biased;
            left = self.wait_for_eviction() => left,
            ended = self.group_ended() => ended,
        }
    }

    async fn wait_for_eviction(&self) -> StartError {
        let mut registration = self.shared.registration.subscribe();
        let left = registration.wait_for(|run| matches!(run, Registration::Evicted(_)));
        match left.await.as_deref() {
            Ok(Registration::Evicted(refusal)) => StartError::Refused(refusal.clone()),
            Ok(_) | Err(_) => StartError::Stopped,
        }
    }

    async fn group_ended(&self) -> StartError {
        let mut groups = self.shared.group.subscribe();
        loop {
            let running = groups.borrow_and_update().clone();
            if let Some(group) = running {
                group.ended().await;
                // A group that is stopped on purpose is unpublished first, so this one must have
                // failed.
                let now = self.shared.group();
                if now.is_some_and(|now| now.replica() == group.replica()) {
                    return group.give_up().await.into();
                }
            }
            if groups.changed().await.is_err() {
                return StartError::Stopped;
            }
        }
    }

    /// Stops this node's metadata replica. Also cancel the `stop` token in the deps, which ends the
    /// background tasks.
    pub async fn stop(&self) {
        if let Some(group) = self.shared.group.send_replace(None) {
            group.stop().await;
        }
    }
}

impl Shared {
    /// Returns true if this node believes that it leads the metadata group.
    pub(crate) fn leads(&self) -> bool {
        self.group()
            .is_some_and(|group| group.role().borrow().leads)
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        let leader = self.group()?.role().borrow().leader;
        self.leader_node(leader)
    }

    /// Proposes `command` locally or at the leader, until it has an outcome or `within` has passed.
    /// It only retries when the command was definitely not proposed.
    pub(crate) async fn propose(
        &self,
        command: &Command,
        within: Duration,
    ) -> Result<Outcome, ProposeFailed> {
        let clock = self.deps.clock();
        let time = ProposalBudget {
            deadline: clock.now().saturating_add(within),
            min_request_time: within.min(self.config.times.call) / 4,
        };
        loop {
            let round = tokio::select! {
                biased;
                () = self.deps.stop.cancelled() => return Err(ProposeFailed::Stopped),
                round = self.propose_round(command, time) => round,
            };
            match round {
                Ok(outcome) => return Ok(outcome),
                Err(why) if why.is_safe_to_retry() => {}
                Err(_) => return Err(ProposeFailed::Unknown),
            }
            let Some(left) = time.left(&**clock) else {
                return Err(ProposeFailed::NoLeader);
            };
            clock.sleep(self.config.times.retry.min(left)).await;
        }
    }

    /// Tries this node, then the node that it believes is the leader, then the other likely voters.
    async fn propose_round(
        &self,
        command: &Command,
        time: ProposalBudget,
    ) -> Result<Outcome, ProposeError> {
        let clock = &**self.deps.clock();
        let mut last = ProposeError::NotLeader { leader: None };
        let Some(left) = time.left(clock) else {
            return Err(last);
        };
        let here = self.propose_here(command.clone(), left).await;
        let cut_off = here == Err(ProposeError::NoQuorum);
        let mut leader_hint = match here {
            Err(ProposeError::NotLeader { leader }) => leader,
            // This node may be a deposed leader that has lost its quorum but can still reach the
            // new leader, so try the other nodes.
            Err(ProposeError::NoQuorum) => None,
            done => return done,
        };
        let Some(me) = self.member() else {
            return Err(ProposeError::NotLeader { leader: None });
        };
        // Rank silent nodes last, since the controller moves votes away from them. A leader that is
        // cut off skips them entirely, so that it can report that nothing was proposed instead of
        // timing out.
        let view = self.newest_view();
        let silent = self.silent(&view);
        let rank = |replica: &Replica| {
            let is_silent = silent.contains(&replica.node);
            (!cut_off || !is_silent).then_some(is_silent)
        };
        let voters = placement::meta_voters_by(&view, rank);
        let mut voters: Vec<NodeId> = voters.into_iter().map(|r| r.node).collect();
        let mut requested = BTreeSet::from([me.node]);
        loop {
            let next = leader_hint.take().filter(|node| !requested.contains(node));
            let Some(node) = next.or_else(|| voters.pop()) else {
                return Err(last);
            };
            let (true, Some(target)) = (requested.insert(node), self.deps.routes.node(node)) else {
                continue;
            };
            let (Some(envelope), Some(left)) = (self.envelope(node), time.left(clock)) else {
                return Err(last);
            };
            let member = self.dial(&target.address);
            let within = left.min(self.config.times.call);
            let proposed = self.propose_at(&*member, envelope, command.clone(), within);
            match proposed.await {
                Err(ProposeError::NotLeader { leader }) => {
                    leader_hint = leader;
                    last = ProposeError::NotLeader { leader };
                }
                Err(
                    error @ (ProposeError::NoQuorum
                    | ProposeError::NotForMe
                    | ProposeError::Unreachable(_)),
                ) => last = error,
                done @ (Ok(_) | Err(ProposeError::Unknown)) => return done,
            }
        }
    }
}

/// The time budget of a proposal.
#[derive(Clone, Copy)]
struct ProposalBudget {
    deadline: Duration,
    /// No request is sent with less time than this. If it timed out, a definite failure would
    /// become an unknown outcome.
    min_request_time: Duration,
}

impl ProposalBudget {
    /// Returns the remaining time, if it is enough for another request.
    fn left(self, clock: &dyn Clock) -> Option<Duration> {
        let left = self.deadline.saturating_sub(clock.now());
        Some(left).filter(|left| *left > self.min_request_time)
    }
}
