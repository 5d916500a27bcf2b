//! Gathers the reports for `core::fitness`, publishes its verdict, and hands over the metadata group when
//! another node is better. The broker does the same for the shards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::fitness::{
    self, Condition, Fault, Fitness, Link, NodeReport, Reports, RoundTrips, Unfit, Verdict,
};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::view::NodeState;
use fanfare_host::within;
use tokio::sync::watch;

use crate::ClusterHandle;
use crate::heartbeats::is_full;
use crate::shared::{Shared, publish_if_changed};

/// A voter must be fewer than this many entries behind to take over the metadata group.
const MAX_SUCCESSOR_LAG: u64 = 64;
/// The timeout for the transfer, and again for the successor's election.
const HAND_OVER_TIMEOUT: Duration = Duration::from_millis(500);

/// Compares the nodes twice in each interval of heartbeats, until it is cancelled.
pub(crate) async fn compare_nodes(shared: Arc<Shared>, me: NodeId) {
    let times = shared.config.times;
    let mut fitness = Fitness::new(me, times.stable_period);
    loop {
        shared.deps.clock().tick(times.heartbeat / 2).await;
        let verdict = fitness.round(shared.deps.clock().now(), &shared.conditions());
        let (verdict, before) = (Arc::new(verdict), Arc::clone(&shared.verdict.borrow()));
        shared.log_changes(&before, &verdict);
        publish_if_changed(&shared.verdict, Arc::clone(&verdict));
        if verdict.successors.any_is_better() && shared.leads() {
            let should =
                |node, voters: &[NodeId]| verdict.successors.should_take_over(node, voters);
            shared.hand_over_metadata(should).await;
        }
    }
}

impl Shared {
    /// Returns what this node reports about itself.
    pub(crate) fn condition(&self) -> Condition {
        let now = self.deps.clock().now();
        let (detector, callers) = (self.detector.lock().clone(), self.callers.lock().clone());
        let connects = self.connects.lock().clone();
        let link = |node: NodeId| {
            let link = Link {
                unanswered: detector
                    .silence(node, now)?
                    .max(connects.silence(node, now)?),
                unheard: callers.silence(node, now)?,
                round_trip: self
                    .round_trips
                    .lock()
                    .get(&node)
                    .and_then(RoundTrips::shortest),
            };
            Some((node, link))
        };
        let nodes = self.deps.routes.nodes().into_iter();
        let view = Arc::clone(&self.views.borrow());
        let edge_faults = self.edges.lock().faults(&view, now);
        let me = self.member().map(|me| me.node);
        let unfit = me.and_then(|me| self.verdict.borrow().unfit.get(&me).copied());
        Condition {
            links: nodes.filter_map(|target| link(target.node)).collect(),
            edge_faults,
            stall: self.deps.groups.store.log().waits_for(),
            votes_only: self.config.votes_only,
            unfit,
        }
    }

    /// Returns the latest reports of this node and of the nodes that it monitors.
    fn conditions(&self) -> Reports {
        let own = self.condition();
        let of_other = |(node, link): (&NodeId, &Link)| {
            let report = match self.heartbeats.lock().get(node) {
                Some(heartbeat) => NodeReport {
                    age: link.unanswered.min(link.unheard),
                    is_full: heartbeat.full,
                    sync: heartbeat.sync,
                    condition: heartbeat.condition.clone(),
                },
                None => NodeReport {
                    age: Duration::MAX,
                    ..NodeReport::default()
                },
            };
            (*node, report)
        };
        let mut nodes: BTreeMap<NodeId, NodeReport> = own.links.iter().map(of_other).collect();
        let store = self.deps.groups.store.log().store();
        let own = NodeReport {
            age: Duration::ZERO,
            is_full: is_full(store),
            sync: self.sync(),
            condition: Some(own),
        };
        nodes.extend(self.member().map(|me| (me.node, own)));
        let timeout = self.config.times.suspect;
        Reports { nodes, timeout }
    }

    fn log_changes(&self, before: &Verdict, now: &Verdict) {
        if before.unfit == now.unfit {
            return;
        }
        let view = self.newest_view();
        let name = |node| view.nodes.get(node).map(|row| row.name.as_str());
        for (node, why) in &now.unfit {
            let (name, reason) = (name(node), why.name());
            match (
                before.unfit.get(node) == Some(why),
                *why == Unfit::VotesOnly,
            ) {
                (true, _) => {}
                (false, true) => tracing::info!(%node, name, "a node only votes"),
                (false, false) => tracing::warn!(
                    %node, name, reason,
                    "a node should not lead, because {why}: `fanfare cluster status` has the details"
                ),
            }
        }
        let time = self.deps.clock().now();
        let recovered = before
            .unfit
            .keys()
            .filter(|node| !now.unfit.contains_key(node));
        let me = self.member().map(|me| me.node);
        for node in recovered.filter(|node| Some(**node) == me || self.is_heard(**node, time)) {
            tracing::info!(%node, name = name(node), "a node may lead again");
        }
    }

    /// Transfers the metadata leadership, if this node has it, to the best voter on an active node that
    /// can take over immediately. `accepts` receives that voter's node, and the nodes of all voters.
    async fn hand_over_metadata(&self, accepts: impl Fn(NodeId, &[NodeId]) -> bool) {
        let Some(group) = self.group() else {
            return;
        };
        let (view, verdict) = (
            Arc::clone(&self.views.borrow()),
            Arc::clone(&self.verdict.borrow()),
        );
        let voters = group.status().voters.into_iter();
        let voters: BTreeMap<NodeId, ReplicaId> = voters
            .filter_map(|id| Some((view.node_of(id)?, id)))
            .collect();
        let nodes: Vec<NodeId> = voters.keys().copied().collect();
        let candidates = voters.into_iter().filter(|(node, id)| {
            let row = view.nodes.get(node);
            let stays = row.is_some_and(|row| row.state == NodeState::Active)
                && !view.departing.contains_key(node);
            stays && accepts(*node, &nodes) && group.could_take_over(*id, MAX_SUCCESSOR_LAG)
        });
        let Some((_, successor)) =
            candidates.min_by_key(|(node, _)| verdict.successors.rank(*node))
        else {
            return;
        };
        match group.hand_over(successor, HAND_OVER_TIMEOUT).await {
            Ok(()) => {
                let mut role = group.role();
                // An error means that the group has stopped, so it is not the leader either.
                let led = role.wait_for(|role| role.leader.is_some() && !role.leads);
                within(&**self.deps.clock(), HAND_OVER_TIMEOUT, led).await;
            }
            Err(why) => {
                tracing::debug!(heir = %successor, %why, "the metadata group was not handed over")
            }
        }
    }
}

impl ClusterHandle {
    /// Returns a channel with the latest verdict on which nodes should not lead.
    #[must_use]
    pub fn verdict(&self) -> watch::Receiver<Arc<Verdict>> {
        self.shared().verdict.subscribe()
    }

    /// Returns the nodes that should not lead, with their reasons.
    #[must_use]
    pub fn unfit(&self) -> BTreeMap<NodeId, Unfit> {
        self.shared().verdict.borrow().unfit.clone()
    }

    /// Returns the nodes whose measured disk latency is much higher than most.
    #[must_use]
    pub fn slow(&self) -> BTreeSet<NodeId> {
        self.shared().verdict.borrow().slow.clone()
    }

    /// Returns what each storage node has last reported about its links and its disk.
    #[must_use]
    pub fn conditions(&self) -> Reports {
        self.shared().conditions()
    }

    /// Returns the broken links, hung disks and distant nodes that this node knows of.
    #[must_use]
    pub fn faults(&self) -> Vec<Fault> {
        let verdict = Arc::clone(&self.shared().verdict.borrow());
        fitness::faults(&self.conditions(), &verdict)
    }

    /// Transfers the metadata leadership, if this node has it and a voter on an active node can
    /// take over immediately. Later proposals then need not wait for an election timeout.
    pub async fn hand_over(&self) {
        self.shared().hand_over_metadata(|_, _| true).await;
    }
}
