//! The supervisor's work once a second: snapshots, replica moves, leadership transfers, and the
//! removal of replicas that are no longer placed on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::barrier::Barrier;
use fanfare_consensus::{ChangeError, Group, GroupId, SnapshotError};
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::leader::MAX_BEHIND;
use fanfare_core::level;
use fanfare_core::view::{Command, NodeState, View};

use super::{Msg, ShardsRef, State};
use crate::directory::LocalReplica;
use crate::history;
use crate::machine::ShardMachine;
use crate::messages;
use crate::moves::{
    CAUGHT_UP, MembershipChange, discount_slow_learners, has_left, left, next_step,
};
use crate::shared::Shared;
use crate::successors::{Successors, is_fit};

/// The maximum number of concurrent move steps for this node's shards.
const MAX_MOVES: usize = 2;
/// The timeout for a step. A step that times out is retried later.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum handovers per round. A node with 85 of 256 shards gives them up in three seconds.
const MAX_HANDOVERS_PER_ROUND: usize = 32;
/// The same for a node that is leaving, which still serves its shards meanwhile.
const MAX_PLANNED_HANDOVERS_PER_ROUND: usize = 8;

impl State {
    pub(super) fn upkeep(&mut self, me: &ShardsRef) {
        let view = self.shared.deps.view();
        let now = self.shared.deps.now();
        for shard in self.placed.keys() {
            self.initialize(*shard);
        }
        self.restart_failed(&view, now, me);
        self.follow_hold(me);
        self.snapshot(now, me);
        self.report_losses(&view);
        for (shard, local) in self.shared.directory.all() {
            if view.level < level::HEALED_ROWS {
                self.replace_if_rows_are_damaged(shard, local.id, &local.replica);
            }
            history::heal_rows_if_damaged(&self.shared, shard, local);
        }
        self.compare(&view, now);
        self.move_replicas(&view, me);
        self.shed_leaderships(&view);
        self.retire(&view, me);
    }

    fn snapshot(&mut self, now: Duration, me: &ShardsRef) {
        if self.shared.deps.view.borrow().level < level::SNAPSHOTS {
            return;
        }
        let due = self.snapshots.next(&self.shared, now);
        if let Some((shard, local, why)) = due {
            let (me, replica) = (me.clone(), local.id);
            let write = async move { local.group.snapshot(why).await };
            self.shared.deps.tasks().spawn_with_callback(write, move |written| {
                let failed = |why| Err(SnapshotError::Disk(io::Error::other(why)));
                let written = written.unwrap_or_else(failed);
                if let Err(error) = &written {
                    tracing::warn!(%shard, %replica, ?why, %error, "failed to write a shard checkpoint");
                }
                if matches!(written, Err(SnapshotError::CorruptState)) {
                    // Send this first, because another snapshot would be corrupt too.
                    me.cast(Msg::Damaged(shard, replica, None)).ok();
                }
                // A stopped supervisor writes no more snapshots.
                me.cast(Msg::Written(written)).ok();
            });
            self.snapshots.begun(shard, why, now);
        }
    }

    pub(super) fn on_buffers_full(&mut self, me: &ShardsRef) {
        if !self.stopping {
            self.snapshot(self.shared.deps.now(), me);
        }
    }

    /// Starts the next snapshot immediately if one is due, because logs may grow faster than one
    /// snapshot per round can handle. After a failure the same one would be due, so that waits.
    pub(super) fn on_written(&mut self, written: &Result<u64, SnapshotError>, me: &ShardsRef) {
        let now = self.shared.deps.now();
        self.snapshots.ended(written, now);
        if !self.stopping && written.is_ok() {
            self.snapshot(now, me);
        }
    }

    /// Reports followers whose disks have lost acknowledged entries. Like corrupt replicas, they
    /// are replaced under a new ID.
    fn report_losses(&self, view: &View) {
        let mut lost: BTreeMap<NodeId, Vec<ReplicaId>> = BTreeMap::new();
        for (shard, active) in &self.leaderships {
            let regressed = active.leader.lead.group.regressed();
            let rows = view.shard(*shard).into_iter();
            let placed = rows.flat_map(|row| &row.replicas);
            for replica in placed.filter(|replica| regressed.contains(&replica.id)) {
                lost.entry(replica.node).or_default().push(replica.id);
            }
        }
        for (node, replicas) in lost {
            self.shared.deps.mark_lost(node, replicas);
        }
    }

    /// Takes one step for each led shard whose membership differs from the view, and reports the
    /// replicas that its group has removed.
    fn move_replicas(&mut self, view: &View, me: &ShardsRef) {
        let led: Vec<ShardId> = self.leaderships.keys().copied().collect();
        for shard in &led {
            self.step(view, *shard, me);
        }
        let last = |shard: ShardId| {
            let local = self.shared.directory.get(shard)?;
            Some((shard, local.group.status().last_index))
        };
        self.last_indexes = led.into_iter().filter_map(last).collect();
    }

    /// Handles the end of a step, and starts the next one immediately if it succeeded.
    pub(super) fn on_moved(&mut self, shard: ShardId, taken: bool, me: &ShardsRef) {
        self.moving.remove(&shard);
        if taken && !self.stopping && self.leaderships.contains_key(&shard) {
            let view = self.shared.deps.view();
            self.step(&view, shard, me);
        }
    }

    fn step(&mut self, view: &View, shard: ShardId, me: &ShardsRef) {
        if self.moving.len() >= MAX_MOVES || self.moving.contains(&shard) {
            return;
        }
        let (Some(row), Some(local)) = (view.shard(shard), self.shared.directory.get(shard)) else {
            return;
        };
        // No step can succeed without a majority, and it would take a slot from other shards.
        if !local.group.has_quorum_contact() {
            return;
        }
        let mut status = local.group.status();
        discount_slow_learners(&mut status, self.last_indexes.get(&shard).copied());
        status.exclude_unready(|id| is_fit(&self.shared, &local.group, id, CAUGHT_UP));
        let lost = view.given_up.get(&shard).into_iter().flatten();
        let left = left(row.leaving.iter().chain(lost), &status);
        let step = next_step(row, &status, local.id);
        if left.is_empty() && step.is_none() {
            return;
        }
        self.moving.insert(shard);
        let (shared, me) = (Arc::clone(&self.shared), me.clone());
        let clock = Arc::clone(&shared.deps.groups.clock);
        let moved = async move {
            if !left.is_empty() {
                shared.deps.pass(Barrier::OldRemoved, shard).await;
                let replicas = left;
                (shared.deps.propose)(Command::Left { shard, replicas });
            }
            let Some(step) = step else {
                return false;
            };
            let time = clock.sleep(STEP_TIMEOUT);
            let taken = tokio::select! { biased;
                taken = take(&shared, shard, &local, step.clone()) => taken,
                () = time => Err(ChangeError::Unknown),
            };
            match &taken {
                Ok(()) => tracing::info!(%shard, ?step, "a shard's replicas changed"),
                Err(error) => {
                    tracing::debug!(%shard, ?step, %error, "a shard's replicas were not changed")
                }
            }
            taken.is_ok() && !matches!(step, MembershipChange::HandOver(_))
        };
        self.shared
            .deps
            .tasks()
            .spawn_with_callback(moved, move |again| {
                // A stopped supervisor moves no replicas.
                me.cast(Msg::Moved(shard, again.unwrap_or(false))).ok();
            });
    }

    /// Hands over leaderships if this node is leaving, or if another node is a better leader.
    fn shed_leaderships(&self, view: &View) {
        let node = self.shared.deps.node;
        let row = view.nodes.get(&node);
        let leaving = row.is_some_and(|row| row.state != NodeState::Active)
            || view.departing.contains_key(&node);
        let verdict = Arc::clone(&self.shared.deps.verdict.borrow());
        let mut left = match (verdict.successors.any_is_better(), leaving) {
            (true, _) => MAX_HANDOVERS_PER_ROUND,
            (false, true) => MAX_PLANNED_HANDOVERS_PER_ROUND,
            (false, false) => return,
        };
        let mut successors = Successors::new(&self.shared);
        for (shard, active) in &self.leaderships {
            let lead = &active.leader.lead;
            let is_due = left > 0 && !lead.is_handing_over();
            let Some(row) = view.shard(*shard).filter(|_| is_due) else {
                continue;
            };
            let status = lead.group.status();
            let voters = row
                .present()
                .filter(|replica| status.voters.contains(&replica.id));
            let voters: Vec<NodeId> = voters.map(|replica| replica.node).collect();
            let should = |to| leaving || verdict.successors.should_take_over(to, &voters);
            let near = |id: ReplicaId| {
                let should = view.node_of(id).is_some_and(should);
                should && !status.joint && is_fit(&self.shared, &lead.group, id, MAX_BEHIND)
            };
            if let Some(successor) = successors.choose(view, row, node, near) {
                left -= 1;
                // If the message is lost, the next round asks again.
                active.leader.tell(messages::Msg::Transfer(successor));
            }
        }
    }

    /// Stops and removes the replicas that no longer belong on this node, once their group has
    /// removed them or as soon as another replica replaces them here. Also deletes files that a
    /// crash left behind.
    fn retire(&mut self, view: &View, me: &ShardsRef) {
        let node = self.shared.deps.node;
        let mut gone: Vec<(ShardId, LocalReplica)> = Vec::new();
        let mut over: Vec<(ShardId, LocalReplica)> = Vec::new();
        for (shard, id) in &self.placed {
            let given_up = view.is_given_up(*shard, *id);
            let no_more = given_up || view.has_left(*shard, *id);
            let Some(row) = view.shard(*shard).filter(|_| no_more) else {
                continue;
            };
            let Some(local) = self.shared.directory.get(*shard) else {
                continue;
            };
            let replaced = row.replica_on(node).is_some();
            if given_up || row.predates_repair(*id) {
                over.push((*shard, local));
            } else if replaced
                || view.tracks_leaving_replicas()
                || has_left(&local.group.status(), *id)
            {
                gone.push((*shard, local));
            }
        }
        for (shard, local) in over {
            self.keep(shard, local.id);
            self.stop_and_keep_files(shard, local, me);
        }
        for (shard, local) in gone {
            drop(self.end_leadership(shard));
            self.shared.directory.remove(shard);
            self.stored.retain(|stored| *stored != (shard, local.id));
            self.remove(shard, local.id, Some(local.group), me);
        }
        let running: BTreeSet<_> = self.placed.iter().map(|(s, id)| (*s, *id)).collect();
        let over = |stored: &(ShardId, ReplicaId)| {
            view.tracks_leaving_replicas()
                && view.has_left(stored.0, stored.1)
                && view
                    .shard(stored.0)
                    .is_none_or(|row| !row.predates_repair(stored.1))
                && !running.contains(stored)
        };
        // This is the last copy apart from its replacement, so delete it early only if the log has
        // no room for it.
        let needs_space = |stored: &(ShardId, ReplicaId)| {
            view.is_given_up(stored.0, stored.1)
                && !running.contains(stored)
                && self
                    .shared
                    .deps
                    .groups
                    .store
                    .is_over_budget_due_to(stored.1)
        };
        let left = self.stored.iter().copied();
        let left: Vec<_> = left.filter(|s| over(s) || needs_space(s)).collect();
        for stored in left {
            self.stored.retain(|other| *other != stored);
            self.remove(stored.0, stored.1, None, me);
        }
    }

    /// Records that a replica's files must be kept until the view has removed the replica.
    pub(super) fn keep(&mut self, shard: ShardId, id: ReplicaId) {
        if !self.stored.contains(&(shard, id)) {
            self.stored.push((shard, id));
        }
    }

    /// Stops a replica if it is running, and deletes its files.
    pub(super) fn remove(
        &self,
        shard: ShardId,
        id: ReplicaId,
        group: Option<Group<ShardMachine>>,
        me: &ShardsRef,
    ) {
        let (shared, me) = (Arc::clone(&self.shared), me.clone());
        let remove = async move {
            if let Some(group) = group {
                group.stop().await;
            }
            shared.deps.pass(Barrier::Stopped, shard).await;
            match shared
                .deps
                .groups
                .store
                .remove(GroupId::Shard(shard), id)
                .await
            {
                Ok(()) => {
                    tracing::info!(%shard, replica = %id, "a replica was removed");
                    shared.deps.pass(Barrier::FilesDeleted, shard).await;
                }
                Err(error) => {
                    tracing::error!(%shard, replica = %id, %error, "the files of a replica could not be \
                                                                    removed");
                }
            }
        };
        self.shared
            .deps
            .tasks()
            .spawn_with_callback(remove, move |_| {
                // A stopped supervisor starts no more replicas.
                me.cast(Msg::Retired(shard, id)).ok();
            });
    }

    pub(super) fn on_retired(&mut self, shard: ShardId, id: ReplicaId, me: &ShardsRef) {
        if self.placed.get(&shard) == Some(&id) {
            self.placed.remove(&shard);
        }
        self.on_view(me);
    }
}

async fn take(
    shared: &Shared,
    shard: ShardId,
    local: &LocalReplica,
    step: MembershipChange,
) -> Result<(), ChangeError> {
    let group: &Group<ShardMachine> = &local.group;
    let pass = |barrier| shared.deps.pass(barrier, shard);
    match step {
        MembershipChange::Learn(replica) => {
            pass(Barrier::LearnerChosen).await;
            group.add_learner(replica).await?;
            pass(Barrier::LearnerAdded).await;
        }
        MembershipChange::Vote(voters) => {
            pass(Barrier::CaughtUp).await;
            group.change_voters(voters).await?;
            pass(Barrier::VotersChanged).await;
        }
        MembershipChange::Leave(gone) => group.remove_learners(gone).await?,
        MembershipChange::HandOver(to) => {
            pass(Barrier::HandingOver).await;
            // Look the leader up again, because the leadership may have ended meanwhile.
            let leader = shared
                .directory
                .leader_handle(shard)
                .ok_or(ChangeError::Stopped)?;
            // If the actor has failed, it is replaced and the next round asks again.
            if !leader.tell(messages::Msg::Transfer(to)) {
                return Err(ChangeError::Stopped);
            }
        }
    }
    Ok(())
}
