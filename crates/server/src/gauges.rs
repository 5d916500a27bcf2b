//! The gauges on which alerts are based: readiness, leaderships and replica lag.

use std::collections::BTreeMap;

use fanfare_broker::{Broker, ShardStatus};
use fanfare_core::id::ReplicaId;
use fanfare_core::view::View;
use fanfare_core::zone;
use fanfare_host::Gauge;
use fanfare_rpc::members::ReplicaStatus;

/// Returns the log index that each replica last reported as applied, even if its node is now
/// unreachable.
pub(crate) fn applied<'a>(
    reports: impl IntoIterator<Item = &'a ReplicaStatus>,
) -> BTreeMap<ReplicaId, u64> {
    reports
        .into_iter()
        .map(|row| (row.replica, row.applied))
        .collect()
}

/// Returns how many entries each other replica is missing in a shard that `leader` leads. A leader
/// assumes that a replica is empty until it has responded in the current term, so `applied` caps
/// that estimate.
pub(crate) fn lags(
    leader: &ReplicaStatus,
    applied: &BTreeMap<ReplicaId, u64>,
) -> Vec<(ReplicaId, u64)> {
    let lag = |(id, behind): &(ReplicaId, u64)| {
        let missing = applied
            .get(id)
            .map(|applied| leader.applied.saturating_sub(*applied));
        (*id, missing.map_or(*behind, |missing| missing.min(*behind)))
    };
    leader.behind.iter().map(lag).collect()
}

/// Updated with each replica report, and read at each scrape.
#[derive(Debug, Default)]
pub(crate) struct NodeGauges {
    /// 1 while clients should be sent here.
    pub(crate) ready: Gauge,
    /// The number of problems that an operator should look at.
    pub(crate) remarks: Gauge,
    /// 1 while the node is deliberately moving its clients elsewhere.
    pub(crate) draining: Gauge,
    /// 1 while the cluster is held after a restore.
    pub(crate) held: Gauge,
    /// 1 while the metadata leader is reachable.
    pub(crate) informed: Gauge,
    /// Maximum number of sessions on this node.
    pub(crate) sessions_limit: Gauge,
    /// The resident memory of the process and its limit, in bytes.
    pub(crate) memory: Gauge,
    pub(crate) memory_limit: Gauge,
    /// Shards in the cluster, according to this node's newest view.
    pub(crate) shards: Gauge,
    /// Those that have a majority of their replicas in one configured zone.
    pub(crate) shards_zone_exposed: Gauge,
    /// Replicas on this node.
    pub(crate) replicas: Gauge,
    /// Replicas on this node that lead and can reach a majority.
    pub(crate) shards_led: Gauge,
    /// The largest number of entries that any replica is missing in a shard led here.
    pub(crate) replica_lag: Gauge,
    /// Bytes of messages kept in memory by this node's replicas and by the ephemeral topics led here.
    pub(crate) history: Gauge,
    /// The budget for `history`.
    pub(crate) history_budget: Gauge,
    /// The difference between this node's wall clock and that of most others, in milliseconds.
    pub(crate) clock_off: Gauge,
    /// Shards led here that have halted because their replicas have diverged.
    pub(crate) shards_halted: Gauge,
    /// The Unix time at which the newest finished snapshot started, in seconds, or 0.
    pub(crate) last_snapshot: Gauge,
    pub(crate) verified_snapshot: Gauge,
    /// Topics of the shards led here.
    pub(crate) topics_led: Gauge,
    /// Topics of those shards that have been forgotten.
    pub(crate) topics_forgotten: Gauge,
}

impl NodeGauges {
    /// Updates the replica gauges. `applied` is the progress of replicas on other nodes.
    pub(crate) fn update(
        &self,
        view: &View,
        rows: &[ReplicaStatus],
        applied: &BTreeMap<ReplicaId, u64>,
    ) {
        let count = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
        let led = || rows.iter().filter(|row| row.leads);
        let lag = led()
            .flat_map(|row| lags(row, applied))
            .map(|(_, entries)| entries);
        self.shards.set(count(view.shards.len()));
        self.replicas.set(count(rows.len()));
        self.shards_led.set(count(led().count()));
        self.replica_lag.set(lag.max().unwrap_or(0));
        self.last_snapshot.set(view.last_snapshot_ms / 1_000);
        self.verified_snapshot
            .set(view.verified_snapshot_ms / 1_000);
    }

    /// Updates the gauge that follows from the zones and the placement in the view.
    pub(crate) fn update_zones(&self, view: &View) {
        let exposed = zone::exposed_shards(view);
        self.shards_zone_exposed.set(exposed as u64);
    }

    /// Updates the topic and history gauges.
    pub(crate) fn update_usage(&self, rows: &[ShardStatus]) {
        let led = |of: fn(&ShardStatus) -> usize| {
            let all: usize = rows.iter().filter(|row| row.leads).map(of).sum();
            u64::try_from(all).unwrap_or(u64::MAX)
        };
        self.topics_led.set(led(|row| row.topics));
        self.topics_forgotten.set(led(|row| row.forgotten));
        let halted = rows.iter().filter(|row| row.halted).count();
        self.shards_halted
            .set(u64::try_from(halted).unwrap_or(u64::MAX));
        let held = rows.iter().map(|row| row.bytes + row.ephemeral_bytes);
        self.history.set(held.sum());
    }
}

/// Converts the status of a local replica into the form that is reported to other nodes.
pub(crate) fn replica_report(status: ShardStatus) -> ReplicaStatus {
    let group = &status.group;
    let settled = !group.joint && group.members_committed;
    let voters = match settled {
        true => group.voters.clone(),
        false => Vec::new(),
    };
    ReplicaStatus {
        bytes: status.disk_bytes + status.bytes,
        damaged: status.damage.is_some(),
        shard: status.shard,
        replica: status.replica,
        term: status.group.role.term,
        leads: status.leads,
        applied: status.group.applied,
        behind: status.group.behind,
        checksums: status.checksums,
        replication: status.replication,
        voters: status.leads.then_some(voters),
    }
}

/// Returns the reports of all replicas of a broker.
pub(crate) fn replica_reports(broker: &Broker) -> Vec<ReplicaStatus> {
    broker.status().into_iter().map(replica_report).collect()
}

#[cfg(test)]
mod tests;
