//! Detects replicas whose state is wrong.
//!
//! A shard's leader compares the checksums that all replicas report. A diverged minority is
//! rebuilt, and the shard halts if no majority agrees. Each node also checks its retained messages
//! for memory corruption.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::checksums::{Mark, Reports, Verdict, assess};
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::level;
use fanfare_core::membership::CAUGHT_UP;
use fanfare_core::name::TopicName;
use fanfare_core::view::View;

use super::{Msg, ShardsRef, State};
use crate::directory::LocalReplica;
use crate::leader_handle::LeaderHandle;
use crate::messages;
use crate::shared::Shared;

/// The number of consecutive upkeep rounds that must see a difference before anything is done.
const CONFIRM_ROUNDS: u32 = 2;
/// The number of such rounds before a shard halts. It is higher because the report that completes a
/// majority may arrive late.
const HALT_ROUNDS: u32 = 5;
/// The number of rounds between repeated requests.
const RETRY_ROUNDS: u32 = 5;
/// The minimum time between rebuilding different replicas of a shard. If another one diverges that
/// soon, the cause is a bug.
const REBUILD_COOLDOWN: Duration = Duration::from_secs(60);
/// The bytes of retained messages that are verified at once.
const VERIFY_CHUNK_BYTES: u64 = 2 << 20;

/// The consecutive upkeep rounds in which the replicas of a shard have differed.
#[derive(Default)]
struct Rounds {
    count: u32,
    /// Whether the confirmed verdict is a split, and the round that confirmed it.
    confirmed: Option<(bool, u32)>,
}

impl Rounds {
    /// Counts a round. Once its verdict is confirmed, returns the number of rounds since then. A
    /// late report can turn a split into a minority in any round.
    fn add(&mut self, split: bool) -> Option<u32> {
        self.count = self.count.saturating_add(1);
        if self.count < if split { HALT_ROUNDS } else { CONFIRM_ROUNDS } {
            return None;
        }
        self.confirmed.take_if(|(was_split, _)| *was_split != split);
        let (_, round) = self.confirmed.get_or_insert((split, self.count));
        Some(self.count - *round)
    }
}

/// The shards led by this node whose replicas differ.
#[derive(Default)]
pub(super) struct DivergenceTracker {
    rounds: BTreeMap<ShardId, Rounds>,
    /// The replica that was last chosen to be rebuilt, and when.
    given_up: BTreeMap<ShardId, (ReplicaId, Duration)>,
}

impl DivergenceTracker {
    /// Returns `false` if another replica of the shard was marked as lost recently.
    fn may_give_up(&mut self, shard: ShardId, replica: ReplicaId, now: Duration) -> bool {
        self.given_up
            .retain(|_, (_, since)| now.saturating_sub(*since) < REBUILD_COOLDOWN);
        self.given_up.entry(shard).or_insert((replica, now)).0 == replica
    }
}

impl State {
    /// Compares the replicas of each shard that this node leads, and blocks reads of local replicas
    /// that have diverged.
    pub(super) fn compare(&mut self, view: &View, now: Duration) {
        let reports = Arc::clone(&self.shared.deps.reports.borrow());
        let leaderships = &self.leaderships;
        self.divergence
            .rounds
            .retain(|shard, _| leaderships.contains_key(shard));
        for (shard, local) in self.shared.directory.all() {
            let leader = self
                .leaderships
                .get(&shard)
                .map(|active| active.leader.clone());
            let quarantined = match leader {
                Some(leader) => self.compare_led(view, now, (shard, &local, &leader), &reports),
                None => reports.diverged.contains(&local.id),
            };
            local.replica.set_quarantined(quarantined);
        }
    }

    /// Compares the replicas of one shard. Returns `true` if the leader's own state must not be
    /// read.
    fn compare_led(
        &mut self,
        view: &View,
        now: Duration,
        (shard, local, leader): (ShardId, &LocalReplica, &LeaderHandle),
        reports: &Reports,
    ) -> bool {
        let (verdict, others, mixed) = compared(view, local, reports);
        let (diverged, split) = match verdict {
            Verdict::NoDifference => {
                self.divergence.rounds.remove(&shard);
                leader.lead.compared(Vec::new(), false);
                return false;
            }
            Verdict::Minority(diverged) => (diverged, false),
            Verdict::Split(diverged) => (diverged, true),
        };
        let rounds = self.divergence.rounds.entry(shard).or_default();
        let Some(since) = rounds.add(split) else {
            return leader.lead.is_halted();
        };
        if since == 0 {
            self.shared.deps.metrics.diverged.add(diverged.len() as u64);
            let done = match (mixed, split) {
                (true, _) => "nothing, because their nodes run different versions",
                (false, true) => "the shard stops, because no majority agrees",
                (false, false) => "they are copied again from the majority",
            };
            tracing::error!(%shard, replicas = ?diverged, done, "replicas of a shard differ");
        }
        let leader_diverged = diverged.contains(&local.id);
        let halts = !mixed && (split || leader_diverged);
        leader
            .lead
            .compared(diverged.iter().copied().collect(), halts);
        if mixed || split || !since.is_multiple_of(RETRY_ROUNDS) {
            return halts;
        }
        if leader_diverged {
            // The next leader has the majority's state, and will have this replica rebuilt.
            let mut successors = others.into_iter().filter(|id| !diverged.contains(id));
            let successor = successors.find(|id| local.group.could_take_over(*id, CAUGHT_UP));
            if let Some(successor) = successor {
                // If the message is lost, a later round asks again.
                leader.tell(messages::Msg::Transfer(successor));
            }
            return true;
        }
        let mut placed = view.shard(shard).into_iter().flat_map(|row| &row.replicas);
        // Older versions give up a lost replica even if the others are not a majority.
        if view.level >= level::SUCCESSORS
            && let Some(lost) = placed.find(|replica| diverged.contains(&replica.id))
            && self.divergence.may_give_up(shard, lost.id, now)
        {
            self.shared.deps.mark_lost(lost.node, vec![lost.id]);
        }
        false
    }

    /// Restarts a replica from disk after its retained data was corrupted in memory.
    pub(super) fn on_damaged(
        &mut self,
        shard: ShardId,
        id: ReplicaId,
        topic: Option<&TopicName>,
        me: &ShardsRef,
    ) {
        let local = self.shared.directory.get(shard);
        if local.is_none_or(|local| local.id != id) || self.stopping {
            return;
        }
        tracing::error!(
            %shard, replica = %id, topic = topic.map(TopicName::as_str),
            "a message was corrupted in memory: the replica restarts from its disk"
        );
        self.shared.deps.metrics.damaged.inc();
        self.on_ended(shard, id, me);
    }
}

/// Compares the leader's checksums with those that the other replicas report.
///
/// Returns the verdict, the other voters that have reported, and whether some replicas run a
/// different version. In that case both sides may be right, so no replica is replaced.
fn compared(
    view: &View,
    local: &LocalReplica,
    reports: &Reports,
) -> (Verdict, Vec<ReplicaId>, bool) {
    let status = local.group.status();
    let members = || status.voters.iter().chain(&status.learners);
    let marks = members().filter_map(|id| Some((*id, reports.marks.get(id)?.clone())));
    let mut marks: BTreeMap<ReplicaId, Vec<Mark>> = marks.collect();
    let reported: BTreeSet<u64> = marks.values().flatten().map(|mark| mark.index).collect();
    let mut own = local.replica.chains(&local.replica.read(), usize::MAX);
    own.retain(|mark| reported.contains(&mark.index));
    marks.insert(local.id, own);
    let voters: BTreeSet<ReplicaId> = status.voters.iter().copied().collect();
    let mut verdict = assess(&marks, &voters);
    if matches!(verdict, Verdict::Split(_)) {
        // Without a majority, ignore the replicas on nodes that an operator is removing.
        let departs = |id: &ReplicaId| {
            let node = view.node_of(*id);
            node.is_some_and(|node| view.departing.contains_key(&node))
        };
        let stay: BTreeSet<_> = voters.iter().copied().filter(|id| !departs(id)).collect();
        if !stay.is_empty() {
            verdict = assess(&marks, &stay);
        }
    }
    let others = voters.iter().filter(|id| **id != local.id);
    let others = others.filter(|id| marks.contains_key(id)).copied();
    let mixed = members().any(|id| reports.others.contains(id));
    (verdict, others.collect(), mixed)
}

/// Spawns a task that verifies the retained messages of the local replicas, a chunk at a time and
/// one replica after another.
pub(super) fn verify(shared: &Arc<Shared>, me: &ShardsRef) {
    let (shared, me) = (Arc::clone(shared), me.clone());
    let tasks = shared.deps.tasks().clone();
    tasks.spawn(async move {
        let mut last: Option<ShardId> = None;
        let mut after: Option<TopicName> = None;
        loop {
            tokio::select! { biased;
                () = shared.stop.cancelled() => return,
                () = shared.deps.groups.clock.tick(shared.deps.options.verify_interval) => {}
            }
            let all = shared.directory.all();
            let is_next = |(shard, _): &&(ShardId, LocalReplica)| match after {
                Some(_) => last <= Some(*shard),
                None => last < Some(*shard),
            };
            let Some((shard, local)) = all.iter().find(is_next).or(all.first()) else {
                continue;
            };
            let from = after.take().filter(|_| last == Some(*shard));
            let sample = local
                .replica
                .read()
                .sample(from.as_ref(), VERIFY_CHUNK_BYTES);
            last = Some(*shard);
            after = sample.last().cloned();
            if after.is_none() {
                continue;
            }
            // A single topic can take long to verify, so use a blocking thread.
            let store = &shared.deps.groups.store;
            let found = store
                .run_blocking(move |_| Ok(sample.damaged().cloned()))
                .await;
            if let Ok(Some(topic)) = found {
                let damaged = Msg::Damaged(*shard, local.id, Some(topic));
                if me.cast(damaged).is_err() {
                    return;
                }
                after = None;
            }
        }
    });
}

#[cfg(test)]
mod tests;
