//! The controller, which runs on the leader of the metadata group.
//!
//! It records which shards have started, and keeps the metadata group's membership in line with the
//! view. It plans a new placement when a node joins, leaves, loses its data or stays down, and
//! removes departing nodes once they are empty. The shard leaders carry out the moves.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::barrier::Barrier;
use fanfare_consensus::{ChangeError, Group, Status};
use fanfare_core::id::{Generation, NodeId, ReplicaId, ShardId};
use fanfare_core::level;
use fanfare_core::membership::{self, CAUGHT_UP, Members, MembershipChange, Wanted};
use fanfare_core::placement;
use fanfare_core::view::{Command, Node, Outcome, Replica, StoreState, View};
use fanfare_host::within;
use fanfare_rpc::members::ReplicaStatus;
use tokio::task::JoinHandle;

use crate::MetaMachine;
use crate::balance::{Balance, Observation};
use crate::moves;
use crate::shared::Shared;

/// The nodes that are not responding.
struct Unresponsive<'a> {
    silent: &'a BTreeSet<NodeId>,
    /// The nodes that have been silent for long enough to be replaced.
    away: &'a BTreeSet<NodeId>,
}

/// The time allowed for a successor to catch up on the whole log.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// A new leader uses this empty set of down nodes until it has observed the cluster for a while.
static NO_NODES: BTreeSet<NodeId> = BTreeSet::new();

/// Runs the controller until it is cancelled. Every node checks clocks and writes
/// snapshots, but only the leader does the rest.
pub(crate) async fn control(shared: Arc<Shared>) {
    let mut away: BTreeSet<NodeId> = BTreeSet::new();
    let mut led_since: Option<Duration> = None;
    let mut writing: Option<JoinHandle<()>> = None;
    let mut balance = Balance::new(shared.config.times.stable_period);
    let mut clocks = BTreeSet::new();
    loop {
        shared.deps.clock().tick(shared.config.times.round).await;
        shared.check_clocks(&mut clocks);
        // There is no group during a repair. This loop ends by cancellation when the node stops.
        let Some(group) = shared.group() else {
            continue;
        };
        let view = Arc::clone(&shared.views.borrow());
        let may_write = view.level >= level::SNAPSHOTS;
        if may_write && writing.as_ref().is_none_or(JoinHandle::is_finished) {
            writing = write_snapshot(&shared, &group);
        }
        // A leader without a majority may already have been replaced, so it must not act.
        let leads = group.role().borrow().serves && group.has_quorum_contact();
        if !leads || !view.is_bootstrapped() {
            away.clear();
            led_since = None;
            balance.reset();
            shared.hand_over.send_replace(None);
            shared.blocked_moves.send_replace(None);
            continue;
        }
        shared.record_begun(&view).await;
        let now = shared.deps.clock().now();
        let now_away = shared.detector.lock().away(now);
        for node in now_away.difference(&away) {
            tracing::warn!(%node, "a node is down; its replicas are copied to other nodes where there is room");
        }
        let since = *led_since.get_or_insert(now);
        let is_stable = now.saturating_sub(since) >= shared.config.times.stable_period;
        let rebuilt = if is_stable { &now_away } else { &NO_NODES };
        let mut status = group.status();
        status.exclude_unready(|id| group.could_take_over(id, CAUGHT_UP));
        let unresponsive = Unresponsive {
            silent: &shared.silent(&view),
            away: rebuilt,
        };
        if let Some(step) = next_step(&view, &status, group.replica(), &unresponsive) {
            if let MembershipChange::Vote(_) = step {
                shared.deps.barriers.pass(Barrier::MetaVoters, None).await;
            }
            let taking = Box::pin(take(&group, step.clone()));
            let time = shared.config.times.propose;
            let taken = within(&**shared.deps.clock(), time, taking).await;
            match taken.unwrap_or(Err(ChangeError::Unknown)) {
                Ok(()) => tracing::info!(?step, "metadata group changed"),
                Err(error) => tracing::debug!(?step, %error, "metadata group not changed"),
            }
        }
        shared.replace_lost_replicas(&view, &group).await;
        shared.place(&view, rebuilt).await;
        shared.remove_empty(&group.status()).await;
        shared.balance(&mut balance, &view);
        away = now_away;
    }
}

/// Starts writing a snapshot of this node's metadata replica in the background, if one is due.
fn write_snapshot(shared: &Shared, group: &Group<MetaMachine>) -> Option<JoinHandle<()>> {
    let why = group.due()?;
    let group = group.clone();
    Some(shared.deps.groups.tasks.spawn(async move {
        if let Err(error) = group.snapshot(why).await {
            tracing::warn!(%error, ?why, "failed to write a metadata checkpoint");
        }
    }))
}

impl Shared {
    /// Returns the shard replica reports of this node and of all live nodes.
    pub(crate) fn reports(&self) -> Vec<ReplicaStatus> {
        let mut reports = self.deps.replicas.borrow().clone();
        let now = self.deps.clock().now();
        let detector = self.detector.lock().clone();
        for (node, heartbeat) in self.heartbeats.lock().iter() {
            if detector.is_alive(*node, now) {
                reports.extend(heartbeat.replicas.iter().cloned());
            }
        }
        reports
    }

    /// Replaces metadata replicas that have lost acknowledged entries and no longer receive the
    /// log. It replaces one at a time, so that the rest remain a majority.
    async fn replace_lost_replicas(&self, view: &View, group: &Group<MetaMachine>) {
        let regressed = group.regressed();
        let Some(lost) = view.meta.iter().find(|row| regressed.contains(&row.id)) else {
            return;
        };
        let planned = |id: &ReplicaId| view.meta.iter().any(|row| row.id == *id);
        let command = Command::ReplicasLost {
            node: lost.node,
            replicas: vec![lost.id],
        };
        if view.level < level::SUCCESSORS || !group.status().voters.iter().all(planned) {
            return;
        }
        match self.propose(&command, self.config.times.propose).await {
            Ok(Outcome::Refused(why)) => tracing::warn!(node = %lost.node, %why, "no successor"),
            Ok(_) => tracing::warn!(
                node = %lost.node, replica = %lost.id,
                "a metadata replica whose disk lost data is replaced by a new copy"
            ),
            Err(error) => tracing::debug!(%error, "the metadata replica was not replaced yet"),
        }
    }

    /// Proposes the part of the placement plan that may start now.
    async fn place(&self, view: &View, away: &BTreeSet<NodeId>) {
        let silent = self.silent(view);
        let plan = placement::plan_around(view, away, &silent);
        if plan.is_empty() {
            self.blocked_moves.send_replace(None);
            return;
        }
        let reports = self.reports();
        let plan = moves::around_crowded_zones(view, plan, &reports, away, &silent);
        let (plan, warning) = moves::fitting(view, plan, &reports, away);
        let before = self.blocked_moves.send_replace(warning.clone());
        if let (None, Some(warning)) = (before, warning) {
            tracing::warn!("{warning}");
        }
        let rows = moves::due(view, plan, &reports, away);
        if rows.is_empty() {
            return;
        }
        let shards: Vec<u32> = rows.iter().map(|row| row.shard.0).collect();
        let moved: Vec<ShardId> = rows.iter().map(|row| row.shard).collect();
        let barriers = &self.deps.barriers;
        for shard in &moved {
            barriers.pass(Barrier::Planned, Some(*shard)).await;
        }
        let place = Command::Place {
            base: view.version,
            rows,
        };
        let _alone = self.placing.lock().await;
        // A stale plan is refused, and the next round makes a new one.
        match self.propose(&place, self.config.times.propose).await {
            Ok(Outcome::Done { .. } | Outcome::Added { .. }) => {
                tracing::info!(?shards, "shards were placed on other nodes");
                for shard in moved {
                    barriers.pass(Barrier::Placed, Some(shard)).await;
                }
            }
            Ok(Outcome::Refused(refusal)) => tracing::debug!(%refusal, "failed to place shards"),
            Err(error) => tracing::debug!(%error, "failed to place shards"),
        }
    }

    /// Requests the next leadership transfer, if one is due.
    fn balance(&self, balance: &mut Balance, view: &View) {
        let mut unfit = self.full();
        unfit.extend(self.verdict.borrow().unfit.keys());
        let observed = Observation {
            view,
            reports: &self.reports(),
            silent: &self.silent(view),
            unfit: &unfit,
        };
        let hand_over = balance.round(self.deps.clock().now(), &observed);
        if let Some(request) = hand_over {
            let (shard, heir) = (request.shard, request.successor);
            tracing::info!(%shard, %heir, "a shard moves to the node that should lead it");
        }
        self.hand_over.send_replace(hand_over);
        self.publish_transfer_request(hand_over);
    }

    /// Returns the nodes in the view that are not responding.
    pub(crate) fn silent(&self, view: &View) -> BTreeSet<NodeId> {
        let me = self.member().map(|me| me.node);
        let (now, detector) = (self.deps.clock().now(), self.detector.lock().clone());
        let silent = |id: &NodeId| Some(*id) != me && !detector.is_alive(*id, now);
        view.member_nodes()
            .map(|node| node.id)
            .filter(silent)
            .collect()
    }

    /// Removes departing nodes that have no shard replicas and no metadata vote.
    async fn remove_empty(&self, status: &Status) {
        let view = Arc::clone(&self.views.borrow());
        for node in view.departing.keys().copied() {
            let may_go = |view: &View| {
                let replica = view.meta_on(node);
                let votes = replica.is_some_and(|id| status.voters.contains(&id));
                let empty = !view.holds_replicas(node) && !votes && !status.joint;
                view.departing.contains_key(&node) && empty
            };
            if !may_go(&view) {
                continue;
            }
            self.deps.barriers.pass(Barrier::Emptied, None).await;
            // Check again, because an operator may have cancelled the departure meanwhile. For the
            // same reason, propose only locally and once: a forwarded or retried proposal would
            // arrive even later.
            if !may_go(&self.views.borrow()) {
                continue;
            }
            let remove = Command::RemoveNode { node };
            match self.propose_here(remove, self.config.times.propose).await {
                Ok(Outcome::Done { .. } | Outcome::Added { .. }) => {
                    tracing::info!(%node, "a node that was leaving is now removed");
                }
                Ok(Outcome::Refused(refusal)) => {
                    tracing::warn!(%node, %refusal, "failed to remove a leaving node")
                }
                Err(error) => tracing::debug!(%node, %error, "failed to remove a leaving node"),
            }
        }
    }

    /// Records each shard as begun once its leader reports that it has applied an entry.
    async fn record_begun(&self, view: &View) {
        let reports = self.reports().into_iter();
        let begun = reports.filter(|report| {
            let row = view.shard(report.shard).filter(|row| !row.begun);
            let planned =
                row.is_some_and(|row| row.replicas.iter().any(|r| r.id == report.replica));
            planned && report.leads && report.applied > 0
        });
        let begun: BTreeSet<ShardId> = begun.map(|report| report.shard).collect();
        for shard in begun {
            let begun = Command::ShardBegun { shard };
            let proposed = self.propose(&begun, self.config.times.propose).await;
            // The next round retries if necessary.
            if proposed.is_err() {
                return;
            }
        }
    }
}

/// Returns the next membership change that brings the metadata group in line with the view.
///
/// A silent or departing node is never made a voter, and a voter keeps its vote during a short
/// outage.
fn next_step(
    view: &View,
    status: &Status,
    me: ReplicaId,
    unresponsive: &Unresponsive<'_>,
) -> Option<MembershipChange> {
    let mut members = Members::from(status);
    // Do not promote a node before its first start is recorded, because the cluster cannot hold it
    // to its promises until then.
    members.behind.retain(|id, _| {
        let node = view.node_of(*id).and_then(|node| view.nodes.get(&node));
        node.is_some_and(|node| node.generation > Generation(0))
    });
    let near = |id: &ReplicaId| members.behind.get(id).is_some_and(|n| *n < CAUGHT_UP);
    let rank = |replica: &Replica| match members.voters.contains(&replica.id) {
        true => Some(unresponsive.away.contains(&replica.node)),
        false if unresponsive.silent.contains(&replica.node) => None,
        false if view.departing.contains_key(&replica.node) => None,
        false => Some(!near(&replica.id)),
    };
    let counts = |node: &&Node| node.store == StoreState::ReadWrite;
    let replicas = view.member_nodes().filter(counts);
    let voters = placement::meta_voters_by(view, rank);
    let wanted = Wanted {
        replicas: replicas.filter_map(|node| view.meta_on(node.id)).collect(),
        voters: voters.iter().map(|replica| replica.id).collect(),
        preferred: None,
    };
    membership::next_step(&members, &wanted, me)
}

async fn take(group: &Group<MetaMachine>, step: MembershipChange) -> Result<(), ChangeError> {
    match step {
        MembershipChange::Learn(replica) => group.add_learner(replica).await,
        MembershipChange::Vote(voters) => group.change_voters(voters).await,
        MembershipChange::Leave(gone) => group.remove_learners(gone).await,
        MembershipChange::HandOver(to) => {
            let handed = group.hand_over(to, HAND_OVER_TIMEOUT).await;
            handed.map_err(|error| ChangeError::Refused(error.to_string()))
        }
    }
}

#[cfg(test)]
mod tests;
