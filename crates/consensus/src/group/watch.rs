//! Reports a replica's role and status, and whether it is in contact with a majority.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_core::id::{ReplicaId, Term};
use fanfare_core::injected::bug;
use fanfare_host::Tasks;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use openraft::{Instant as _, RaftMetrics, ServerState};
use openraft_rt_tokio::TokioInstant;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Group;
use crate::machine::Raft;
use crate::raft_types::{Types, replicas};
use crate::silence::Contact;
use crate::{Role, StateMachine, Status};

/// Spawns a task that publishes the replica's role until Raft stops or `broken` is cancelled.
pub(super) fn follow<M: StateMachine>(
    raft: &Raft<M>,
    mut stalled: watch::Receiver<bool>,
    mut newest_leader: watch::Receiver<(Term, Option<ReplicaId>)>,
    broken: CancellationToken,
    tasks: &Tasks,
) -> watch::Receiver<Role> {
    let (mut metrics, mut of_server) = (raft.metrics(), raft.server_metrics());
    let mut vote = raft.watch_vote_progress();
    let (tell, role) = watch::channel(role_of::<M>(&metrics.borrow_watched(), *stalled.borrow()));
    tasks.spawn(async move {
        // This is true while the role may change without a new vote or new server metrics.
        let mut unsettled = true;
        loop {
            let now = role_of::<M>(&metrics.borrow_and_update(), *stalled.borrow_and_update());
            let of_raft = now.clone();
            let now = now.after_append(*newest_leader.borrow_and_update());
            let becomes_serving = now.leads && !now.serves;
            let follows = of_raft.leader.is_some() && !of_raft.leads;
            tell.send_if_modified(|known| std::mem::replace(known, now) != *known);
            // The full metrics change on every append, and so do a follower's server metrics. A
            // follower's role only changes with its vote. openraft publishes the full metrics last,
            // so they may still be stale after either of the others. Wait for their next update too.
            let changed = async {
                if unsettled || becomes_serving {
                    metrics.changed().await.is_ok()
                } else if follows {
                    vote.changed().await.is_ok()
                } else {
                    of_server.changed().await.is_ok()
                }
            };
            let went_on = tokio::select! { biased;
                () = broken.cancelled() => false,
                Ok(()) = stalled.changed() => continue,
                Ok(()) = newest_leader.changed() => {
                    unsettled = true;
                    continue;
                }
                went_on = changed => went_on,
            };
            unsettled = !(unsettled || becomes_serving);
            if !went_on {
                break;
            }
        }
        tell.send_modify(|known| (known.leads, known.serves, known.leader) = (false, false, None));
    });
    role
}

/// Returns true if this replica is the only voter.
pub(super) fn is_only_voter<M: StateMachine>(metrics: &RaftMetrics<Types<M>>) -> bool {
    let joint = metrics.membership_config.membership().get_joint_config();
    let mut voters = joint.iter().flatten().peekable();
    voters.peek().is_some() && voters.all(|voter| *voter == metrics.id)
}

/// Injected bug: measures the time since `at` with the wall clock.
fn elapsed_by_wall_clock(
    clock: &dyn fanfare_host::Clock,
    replica: u64,
    at: TokioInstant,
) -> Duration {
    static LAST_CONTACT: Mutex<BTreeMap<u64, (TokioInstant, u64)>> = Mutex::new(BTreeMap::new());
    let now = clock.wall_ms();
    let mut last_contact = LAST_CONTACT.lock();
    let known = last_contact.entry(replica).or_insert((at, now));
    if known.0 != at {
        *known = (at, now);
    }
    Duration::from_millis(now.saturating_sub(known.1))
}

/// `is_stalled` must be read after the metrics, in which skipped entries count as applied.
fn role_of<M: StateMachine>(metrics: &RaftMetrics<Types<M>>, is_stalled: bool) -> Role {
    let term = metrics.current_term;
    let runs = metrics.running_state.is_ok();
    let leads = runs && metrics.state == ServerState::Leader;
    let applied = metrics.last_applied.map(|id| id.leader_id.term);
    Role {
        term: Term(term),
        leader: metrics.current_leader.filter(|_| runs).map(ReplicaId),
        leads,
        // Injected bug: a leader serves before it has applied its predecessor's entries.
        serves: leads && !is_stalled && (applied == Some(term) || bug("B3")),
    }
}

impl<M: StateMachine> Group<M> {
    /// Returns a channel with the replica's current role.
    #[must_use]
    pub fn role(&self) -> watch::Receiver<Role> {
        self.0.role.clone()
    }

    /// Waits until the replica has stopped, either on request or by itself, for example after a
    /// storage read error.
    pub async fn ended(&self) {
        let mut role = self.role();
        while role.changed().await.is_ok() {}
    }

    /// Returns true if this replica is the leader and a majority responded within its lease.
    #[must_use]
    pub fn has_quorum_contact(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader || metrics.running_state.is_err() {
            return false;
        }
        let ago = |at: TokioInstant| match bug("B11") {
            true => elapsed_by_wall_clock(self.0.clock.as_ref(), metrics.id, at),
            false => at.elapsed(),
        };
        let last_contact = metrics.last_quorum_acked.map(|at| ago(*at));
        last_contact.is_some_and(|ago| ago < self.0.config.election_max) || is_only_voter(&metrics)
    }

    /// Waits while this replica leads with an expired lease that its next heartbeats may renew, as
    /// after a pause of the process. That takes one round trip if the followers respond, and at most
    /// one lease if they do not. Call this before refusing work for lack of a majority.
    pub async fn wait_for_lease(&self) {
        if self.has_quorum_contact() {
            return;
        }
        let (mut role, mut contact) = (self.role(), self.0.contact.clone());
        let mut metrics = self.0.raft.metrics();
        let renewed =
            async { while !self.has_quorum_contact() && metrics.changed().await.is_ok() {} };
        tokio::select! { biased;
            _ = role.wait_for(|role| !role.leads) => {}
            _ = contact.wait_for(|contact| *contact != Contact::Expected) => {}
            () = renewed => {}
        }
    }

    /// Returns true if this replica is the leader and the only voter. No other replica can lead
    /// then, so its applied state includes everything that was ever acknowledged.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let alone = is_only_voter(&metrics);
        // The metrics lag slightly, so also check that this leader, which alone can add voters, has
        // not asked to.
        alone && metrics.state == ServerState::Leader && !self.0.grows.load(Ordering::Acquire)
    }

    /// Returns the followers whose disks lost entries that they had acknowledged to this leader.
    /// Replication to them has stopped, and each must be replaced by a replica with a new id.
    #[must_use]
    pub fn regressed(&self) -> Vec<ReplicaId> {
        self.0.acked.regressed()
    }

    /// Returns the size in bytes of the largest entry that fits in a log segment.
    #[must_use]
    pub fn largest_entry(&self) -> usize {
        self.0.log.largest_payload()
    }

    /// Returns false if the node's log has no space for drafts.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.0.log.has_room()
    }

    /// Returns true if the node's log has space for commands that free space, even if it is full.
    #[must_use]
    pub fn has_reserve(&self) -> bool {
        self.0.log.has_reserve()
    }

    /// Returns true if the replica has never had a log entry, even a purged one, which means that
    /// it was never part of its group.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.log.extent(self.0.config.replica.0).last.is_none()
    }

    /// Returns the position of the last log entry, committed or not. Among the replicas of a group,
    /// the one with the highest position has the most complete copy.
    #[must_use]
    pub fn last_entry(&self) -> Option<crate::LogPosition> {
        self.0.log.extent(self.0.config.replica.0).last
    }

    /// Returns the bytes of this leader's log that each follower lacks, if it lacks any entries.
    #[must_use]
    pub fn lacking_bytes(&self, status: &Status) -> Vec<(ReplicaId, u64)> {
        let bytes = |&(follower, entries): &(ReplicaId, u64)| {
            let from = (status.last_index + 1).saturating_sub(entries);
            (
                follower,
                self.0.log.bytes_from(self.0.config.replica.0, from),
            )
        };
        let behind = status.behind.iter().filter(|(_, entries)| *entries > 0);
        behind.map(bytes).collect()
    }

    /// Returns the status of the group as this replica sees it.
    #[must_use]
    pub fn status(&self) -> Status {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last_index = metrics.last_log_index.unwrap_or(0);
        let index = |id: Option<crate::raft_types::LogId>| id.map_or(0, |id| id.index);
        let behind = metrics
            .replication
            .iter()
            .flatten()
            .map(|(replica, matched)| {
                let next = matched.map_or(0, |id| id.index + 1);
                (ReplicaId(*replica), (last_index + 1).saturating_sub(next))
            });
        let members_at = metrics.membership_config.log_id().map(|id| id.index);
        let members = metrics.membership_config.membership();
        Status {
            role: role_of::<M>(&metrics, self.is_stalled())
                .after_append(*self.0.handler.newest_leader.borrow()),
            last_index,
            committed: index(metrics.local_committed),
            applied: index(metrics.last_applied),
            snapshot: index(metrics.snapshot),
            purged: index(metrics.purged),
            voters: replicas(members.voter_ids()),
            joint: members.get_joint_config().len() > 1,
            learners: replicas(members.non_write_voter_ids()),
            members_committed: members_at
                .is_some_and(|at| metrics.local_committed.is_some_and(|c| c.index >= at)),
            behind: behind.collect(),
        }
    }
}
