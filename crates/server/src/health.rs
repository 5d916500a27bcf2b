//! The readiness of a node. It combines the progress of startup and shutdown with the verdict of
//! `core::readiness` for the time in between.

use std::sync::{Arc, OnceLock};

use fanfare_cluster::{Cluster, EdgeMember};
use fanfare_core::id::NodeId;
use fanfare_core::readiness::Reason;
use fanfare_core::replica_lag::{Backlog, LagMeter, Lags};
use parking_lot::{Mutex, MutexGuard};

use crate::remarks::Remarks;

/// A step of startup that must complete before a node is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// The data directory is locked and the log is recovered.
    Recovered,
    /// A current view contains this generation of the node.
    Member,
    /// The accept loops are running.
    Accepting,
}

impl Condition {
    const ALL: [Self; 3] = [Self::Recovered, Self::Member, Self::Accepting];

    fn reason_if_missing(self) -> Reason {
        match self {
            Self::Recovered => Reason::Recovering,
            Self::Member => Reason::NotAdmitted,
            Self::Accepting => Reason::NotListening,
        }
    }
}

#[derive(Debug)]
struct State {
    completed: Vec<Condition>,
    draining: bool,
    /// The reason why the running node cannot serve, if any.
    problem: Option<Reason>,
    /// The replicas of the whole cluster that are behind, and the sum of those on this node.
    lags: Arc<Lags>,
    backlog: Option<Backlog>,
}

/// The explanation when neither this node nor any of its seeds has a cluster.
const NO_CLUSTER: &str = "this node is running but does not belong to a cluster yet, and neither do its \
                          seeds: create one, once, with `fanfare cluster init` on one of them. If they did \
                          belong to one, their data directories are empty or not mounted: check that first";
/// The explanation when the node has no other seeds, so that it is easy to create a second cluster
/// by mistake.
const NO_OTHER_SEEDS: &str = "this node is running but does not belong to a cluster yet, and its `seeds` do not \
                         name another node. To join others, add some of them there and restart it; to create \
                         a cluster of this node alone: `fanfare cluster init`";
/// A node that `init` has used refuses a restore.
const RESTORE: &str =
    "To bring back a lost cluster, run `fanfare snapshot restore` instead of `init`";

/// A node's health. Clones share it.
#[derive(Clone)]
pub struct Health {
    state: Arc<Mutex<State>>,
    /// Set during startup. It knows which nodes this one is waiting for.
    cluster: Arc<OnceLock<Cluster>>,
    /// Set instead of `cluster` on an edge node.
    edge_member: Arc<OnceLock<EdgeMember>>,
    remarks: Remarks,
    lag_meter: Arc<Mutex<LagMeter>>,
}

impl Default for Health {
    fn default() -> Self {
        let state = State {
            completed: Vec::new(),
            draining: false,
            // This applies until the first readiness check.
            problem: Some(Reason::ConnectingToLeaders),
            lags: Arc::default(),
            backlog: None,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            cluster: Arc::default(),
            edge_member: Arc::default(),
            remarks: Remarks::default(),
            lag_meter: Arc::default(),
        }
    }
}

impl Health {
    /// Creates the health of a node that has these remarks.
    pub(crate) fn new(remarks: Remarks) -> Self {
        Self {
            remarks,
            ..Self::default()
        }
    }

    /// Returns the problems that this node has noticed and that an operator should look at.
    pub(crate) fn remarks(&self) -> Vec<String> {
        let Some(cluster) = self.cluster.get() else {
            let member = self.edge_member.get();
            let mut all = member.map(EdgeMember::remarks).unwrap_or_default();
            all.extend(self.remarks.get(|_| true));
            return all;
        };
        let others = cluster.others();
        // A remark about an address that no node has any longer would never be cleared, so it is
        // hidden.
        let is = |about: &str| !about.contains(':') || others.contains(about);
        let mut all = cluster.remarks();
        all.extend(self.remarks.get(is));
        all
    }

    /// Records that a step of startup has completed.
    pub fn complete(&self, condition: Condition) {
        let mut state = self.state.lock();
        if !state.completed.contains(&condition) {
            state.completed.push(condition);
        }
    }

    /// Marks the node as leaving, so that it is no longer ready.
    pub fn drain(&self) {
        self.state.lock().draining = true;
    }

    /// Returns true once the node is leaving.
    pub fn is_draining(&self) -> bool {
        self.state.lock().draining
    }

    /// Sets or clears the reason why the running node cannot serve.
    pub(crate) fn set_problem(&self, problem: Option<Reason>) {
        self.state.lock().problem = problem;
    }

    /// Returns the meter of the replicas' lags, for a measurement by the latest heartbeats.
    pub(crate) fn lag_meter(&self) -> MutexGuard<'_, LagMeter> {
        self.lag_meter.lock()
    }

    /// Records the latest measurement of the replicas. `me` is this node.
    pub(crate) fn set_lags(&self, lags: Arc<Lags>, me: NodeId) {
        let mut state = self.state.lock();
        (state.backlog, state.lags) = (lags.backlog(me), lags);
    }

    /// Returns the replicas of the cluster that were behind at the last readiness check.
    pub(crate) fn lags(&self) -> Arc<Lags> {
        Arc::clone(&self.state.lock().lags)
    }

    /// Returns `Ok` if clients should be sent here, and otherwise the most important reason why
    /// not.
    pub fn ready(&self) -> Result<(), Reason> {
        let state = self.state.lock();
        if state.draining {
            return Err(Reason::Draining);
        }
        let missing = Condition::ALL.iter().find(|c| !state.completed.contains(c));
        match missing.map(|c| c.reason_if_missing()).or(state.problem) {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    /// Provides the membership, which can explain what the node is waiting for.
    pub(crate) fn set_cluster(&self, cluster: Cluster) {
        self.cluster.get_or_init(|| cluster);
    }

    /// Provides the membership of an edge node.
    pub(crate) fn set_edge_member(&self, member: EdgeMember) {
        self.edge_member.get_or_init(|| member);
    }

    /// Returns advice for the operator if the node appears to belong to no cluster.
    pub(crate) fn no_cluster(&self) -> Option<String> {
        let cluster = self
            .cluster
            .get()
            .filter(|cluster| cluster.has_no_cluster())?;
        let unreachable = cluster.waits_for();
        let advice = match unreachable.is_empty() {
            true if cluster.others().is_empty() => NO_OTHER_SEEDS.to_owned(),
            true => NO_CLUSTER.to_owned(),
            // The unreachable nodes may have a cluster, and `init` would then create a second one.
            false => format!(
                "this node is running but does not belong to a cluster yet; {unreachable}: if they have one, this \
                 node joins once it reaches them; if not, start them and create one, once, with `fanfare \
                 cluster init`"
            ),
        };
        Some(format!("{advice}. {RESTORE}"))
    }

    /// Like [`Health::ready`], but the error is a full explanation that names any unreachable
    /// nodes.
    pub(crate) fn explain(&self) -> Result<(), String> {
        let Err(why) = self.ready() else {
            return Ok(());
        };
        if let (Reason::CatchingUp, Some(backlog)) = (why, self.state.lock().backlog) {
            return Err(format!("{why}; {backlog}"));
        }
        let none = self.no_cluster().filter(|_| why == Reason::NotAdmitted);
        let waits = matches!(
            why,
            Reason::NotAdmitted
                | Reason::ConnectingToLeaders
                | Reason::NoLeader
                | Reason::FewLeaders
                | Reason::CutOff
                | Reason::MetadataUnreachable
        );
        if let Some(member) = self.edge_member.get().filter(|_| waits) {
            let mut all = match why == Reason::NotAdmitted {
                true => vec![format!(
                    "this edge node has not joined yet: {}",
                    member.waits_for()
                )],
                false => [
                    vec![why.to_string()],
                    member.unreachable(),
                    member.remarks(),
                ]
                .concat(),
            };
            all.extend(self.remarks.get(|_| true));
            return Err(all.join("; "));
        }
        let Some(cluster) = self.cluster.get().filter(|_| waits) else {
            return Err(why.to_string());
        };
        let mut all = match none {
            // This text already names the unreachable nodes.
            Some(none) => vec![none],
            None => vec![why.to_string(), cluster.waits_for()],
        };
        // A node that others cannot reach waits forever, even if it reaches all of them.
        all.extend(cluster.address_warning());
        all.extend(self.remarks());
        all.retain(|more| !more.is_empty());
        Err(all.join("; "))
    }
}

#[cfg(test)]
mod tests;
