//! The part of the admin service that only a storage node has, and the cluster status that it
//! assembles from heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_broker::Broker;
use fanfare_cluster::ClusterHandle;
use fanfare_consensus::Store;
use fanfare_core::budget::default_disk_budget;
use fanfare_core::budget::lowering::Budget;
use fanfare_core::checksums::DIVERGED_LAG;
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::view::{Hold, View};
use fanfare_host::Clock;
use fanfare_rpc::members::{Heartbeat, ReplicaStatus};
use fanfare_rpc::public::{ClusterStatus, Metadata, ShardStatus};
use fanfare_rpc::storage::NodeStorage;

use super::scrub_state::Scrubs;
use crate::conditions;
use crate::config::History;
use crate::gauges::{applied, lags, replica_reports};
use crate::health::Health;
use crate::metrics::{Metrics, scrub_age};
use crate::outbox::Access;

/// Returns the status of each shard in the view, with the leader of the highest term that any node
/// has reported. `own` lists the replicas on this node.
pub(crate) fn leaders(
    handle: &ClusterHandle,
    own: &[ReplicaStatus],
    view: &View,
) -> Vec<ShardStatus> {
    let mut best: BTreeMap<ShardId, ShardStatus> = BTreeMap::new();
    let mut diverged: BTreeSet<ReplicaId> = BTreeSet::new();
    let others = handle.seen();
    let reported = others.values().flat_map(|seen| &seen.heartbeat.replicas);
    let applied = applied(reported.chain(own));
    let mut see = |node: NodeId, replica: &ReplicaStatus| {
        diverged.extend(&replica.checksums.diverged);
        let known = best.entry(replica.shard).or_default();
        if replica.leads && replica.term >= known.term {
            *known = ShardStatus {
                leader: Some(node),
                term: replica.term,
                behind: lags(replica, &applied),
                voters: replica.voters.clone(),
            };
        } else if replica.term > known.term {
            *known = ShardStatus {
                leader: None,
                term: replica.term,
                ..ShardStatus::default()
            };
        }
    };
    for (node, seen) in &others {
        if seen.alive {
            let replicas = seen.heartbeat.replicas.iter();
            replicas.for_each(|replica| see(*node, replica));
        }
    }
    for replica in own {
        see(handle.identity().node, replica);
    }
    // A diverged replica must be visible to operators, whatever its lag and whether or not its
    // shard has halted.
    for row in &view.shards {
        let ids = row.replicas.iter().map(|replica| replica.id);
        for id in ids.filter(|id| diverged.contains(id)) {
            let known = best.entry(row.id).or_default();
            known.behind.retain(|(other, _)| *other != id);
            known.behind.push((id, DIVERGED_LAG));
        }
    }
    view.shards
        .iter()
        .map(|row| best.remove(&row.id).unwrap_or_default())
        .collect()
}

/// Returns the nodes that sent a heartbeat within the last `time`, and this node.
pub(super) fn reachable_within(handle: &ClusterHandle, time: Duration) -> BTreeSet<NodeId> {
    let seen = handle.seen().into_iter();
    let reachable = seen.filter(|(_, seen)| seen.alive && seen.silence <= time);
    let reachable = reachable.map(|(node, _)| node);
    reachable.chain([handle.identity().node]).collect()
}

/// Returns the nodes that this node can reach, including itself.
pub(crate) fn alive(handle: &ClusterHandle) -> BTreeSet<NodeId> {
    reachable_within(handle, Duration::MAX)
}

/// Reports and changes the cluster's nodes and replicas.
#[derive(Clone)]
pub(crate) struct StorageAdmin {
    pub(crate) handle: ClusterHandle,
    pub(crate) broker: Arc<Broker>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) health: Health,
    pub(crate) store: Store,
    pub(crate) history: History,
    pub(crate) scrubs: Scrubs,
    /// `None` without `outbox.url`.
    pub(crate) outbox: Option<Arc<Access>>,
    pub(crate) metrics: Arc<Metrics>,
}

impl StorageAdmin {
    pub(super) fn leaders(&self, view: &View) -> Vec<ShardStatus> {
        leaders(&self.handle, &replica_reports(&self.broker), view)
    }

    /// Returns the last heartbeat of every node, including this one and those that are down.
    pub(super) fn heartbeats(&self) -> BTreeMap<NodeId, Heartbeat> {
        let seen = self.handle.seen().into_iter();
        let own = (self.handle.identity().node, self.handle.heartbeat());
        let others = seen.map(|(id, seen)| (id, Arc::unwrap_or_clone(seen.heartbeat)));
        others.chain([own]).collect()
    }

    /// Returns the cluster as this node sees it.
    pub(crate) fn status(&self) -> ClusterStatus {
        let is_awaited = self.handle.awaits_hold();
        let mut view = Arc::clone(&self.handle.view().borrow());
        // A node on a cold copy counts as held before the view has that hold.
        if is_awaited {
            let hold = Hold::new(&view, None);
            Arc::make_mut(&mut view).hold = Some(hold);
        }
        let node = self.handle.identity().node;
        let heartbeats = self.heartbeats();
        let alive = alive(&self.handle);
        let gone = heartbeats
            .iter()
            .filter(|(id, heartbeat)| heartbeat.store_gone && alive.contains(id));
        let data_gone: BTreeSet<NodeId> = gone.map(|(id, _)| *id).collect();
        let versions = heartbeats
            .into_iter()
            .map(|(id, heartbeat)| (id, heartbeat.version));
        ClusterStatus {
            shards: self.leaders(&view),
            full: self.handle.full().difference(&data_gone).copied().collect(),
            slow: self.handle.slow(),
            node,
            not_ready: self.health.ready().err(),
            versions: versions
                .filter(|(_, version)| !version.is_empty())
                .collect(),
            ahead: self.handle.clocks(),
            metadata: self.metadata(&view),
            remarks: self.health.remarks(),
            edges: self.handle.edge_nodes(),
            storage: Some(self.node_storage(&view)),
            faults: conditions::faults(&self.handle, &view),
            conditions: conditions::of_nodes(&self.handle, &self.health.lags()),
            alive,
            data_gone,
            view,
        }
    }

    /// Returns the status of the history on this node.
    fn node_storage(&self, view: &View) -> NodeStorage {
        let held = self.broker.status();
        let own = view.nodes.get(&self.handle.identity().node);
        let mut storage = NodeStorage::default();
        storage.level = view.level;
        storage.disk_bytes = held.iter().map(|row| row.disk_bytes).sum();
        storage.disk_budget_bytes = match self.history.disk {
            0 => default_disk_budget(
                own.map_or(0, |node| node.history_disk),
                (
                    self.metrics.store.free_bytes.get(),
                    self.store.log().volume_bytes().unwrap_or(u64::MAX),
                ),
                self.history.budget,
            ),
            configured => configured,
        };
        if let Some(unconfirmed) = self.handle.unconfirmed_budget() {
            storage.unconfirmed_budget_bytes = unconfirmed.bytes;
            storage.unconfirmed_budget_loss = super::budget::describe(unconfirmed);
            if unconfirmed.budget == Budget::Disk {
                storage.disk_budget_bytes = unconfirmed.current;
            }
        }
        storage.memory_bytes = held.iter().map(|row| row.bytes).sum();
        storage.free_bytes = self.store.free_bytes();
        storage.scrub_age = scrub_age(&held, self.clock.wall_ms());
        storage.snapshot_age = view.snapshot_age(self.clock.wall_ms());
        let damage = held.into_iter().map(|row| Some((row.shard, row.damage?)));
        storage.damage = damage.flatten().collect();
        storage
    }

    /// Returns the status of the metadata group, as seen by this node's replica.
    fn metadata(&self, view: &View) -> Metadata {
        let group = self.handle.status();
        let settled = !group.joint && group.members_committed;
        let voters = group.voters.into_iter().filter(|_| settled);
        Metadata {
            leader: self
                .handle
                .leader()
                .filter(|_| self.handle.has_leader_contact()),
            voters: voters.filter_map(|id| view.node_of(id)).collect(),
        }
    }
}
