//! The effect of each fault on presence: which nodes the checker must treat as unhealthy, and which
//! nodes cannot receive from their clients.

use std::collections::BTreeSet;
use std::sync::Arc;

use fanfare_checker::Trouble;
use fanfare_workload::EventLog;

use super::cluster::Cluster;
use super::fault::Fault;

/// Records the effects of the active faults in the event log.
pub(super) struct FaultEffects {
    events: Arc<EventLog>,
    /// Nodes that may not reach all others. This outlasts the fault while TCP backs off.
    cut: BTreeSet<usize>,
}

impl FaultEffects {
    pub(super) fn new(events: Arc<EventLog>) -> Self {
        let cut = BTreeSet::new();
        Self { events, cut }
    }

    /// Records that a fault is about to be injected.
    pub(super) fn begin(&mut self, fault: Fault, targets: &[usize], cluster: &Cluster) {
        self.hang_up(fault, cluster, false);
        for (at, _, node) in cluster.targets() {
            let hit = targets.contains(&at);
            if hit && fault == Fault::PartClients {
                self.events.set_lossy(node, true);
            }
            let what = trouble(fault).filter(|_| hit || affects_peers(fault));
            if let Some(what) = what
                && (what != Trouble::Cut || self.cut.insert(at))
            {
                self.events.trouble(node, what, false);
            }
        }
    }

    /// Records that `metadata-cut` closes all peer connections, when it is injected or reverted.
    pub(super) fn hang_up(&self, fault: Fault, cluster: &Cluster, over: bool) {
        if fault == Fault::MetadataCut {
            for container in &cluster.nodes {
                self.events.trouble(&container.node, Trouble::Cut, over);
            }
        }
    }

    /// Records that a fault has been reverted.
    pub(super) fn healed(&self, fault: Fault, targets: &[usize], cluster: &Cluster) {
        self.hang_up(fault, cluster, true);
        for (_, _, node) in cluster.targets().filter(|(at, ..)| targets.contains(at)) {
            if fault == Fault::PartClients {
                self.events.set_lossy(node, false);
            }
            if let Some(what) = trouble(fault).filter(|what| *what != Trouble::Cut) {
                self.events.trouble(node, what, true);
            }
        }
    }

    /// Records that all nodes reach each other again.
    pub(super) fn recover(&mut self, cluster: &Cluster) {
        for at in std::mem::take(&mut self.cut) {
            if let Some((_, node)) = cluster.target(at) {
                self.events.trouble(node, Trouble::Cut, true);
            }
        }
    }
}

/// Returns `None` if all presence guarantees hold under the fault. `roll` records each node itself.
fn trouble(fault: Fault) -> Option<Trouble> {
    match fault {
        Fault::KillLeader
        | Fault::Kill
        | Fault::KillMajority
        | Fault::KillZone
        | Fault::Restart
        | Fault::SyncError
        | Fault::ReadOnly
        | Fault::BitRot
        | Fault::HistoryRot
        | Fault::PowerOne
        | Fault::PowerAll
        | Fault::KillEdge
        | Fault::Wipe => Some(Trouble::Down),
        Fault::Pause | Fault::Freeze | Fault::PauseAll | Fault::PauseEdge | Fault::Cpu => {
            Some(Trouble::Stalled)
        }
        // Joins and queries of members wait in the same queue as the storm.
        Fault::Storm => Some(Trouble::Stalled),
        Fault::PartNode
        | Fault::PartEdge
        | Fault::OneWay
        | Fault::ClosedPort
        | Fault::Bridge
        | Fault::Loss
        | Fault::Reset
        | Fault::Delay
        | Fault::HalfClose
        | Fault::Unanswered
        | Fault::Narrow => Some(Trouble::Cut),
        Fault::FullDisk | Fault::SlowDisk | Fault::HungDisk => Some(Trouble::Disk),
        Fault::Clock | Fault::ClockStrobe => Some(Trouble::Clock),
        Fault::PartClients | Fault::MetadataCut | Fault::Transfer | Fault::Join | Fault::Roll => {
            None
        }
    }
}

/// Returns true if the target may remain leader while its links break or stall, in which case it is
/// the other nodes that cannot reach the leader.
fn affects_peers(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::ClosedPort | Fault::Loss | Fault::Reset | Fault::HalfClose | Fault::Narrow
    )
}
