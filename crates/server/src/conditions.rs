//! Describes the faults of the cluster and the condition of its storage nodes for operators, and
//! measures which replicas are behind. `core::fitness` and `core::replica_lag` make the decisions.

use std::time::Duration;

use fanfare_cluster::ClusterHandle;
use fanfare_core::fitness;
use fanfare_core::id::NodeId;
use fanfare_core::replica_lag::{LagMeter, Lags, Report};
use fanfare_core::view::View;
use fanfare_rpc::members::ReplicaStatus;
use fanfare_rpc::public::{Fault, NodeCondition, ShouldNotLead};

/// Returns a storage node's name, or its ID if the view does not have it.
pub(crate) fn name(view: &View, id: NodeId) -> String {
    let node = view.nodes.get(&id);
    node.map_or_else(|| id.to_string(), |node| node.name.clone())
}

/// Measures the lag of all replicas by the latest heartbeats. `own` lists the replicas on this node.
pub(crate) fn measure_lags(
    meter: &mut LagMeter,
    now: Duration,
    handle: &ClusterHandle,
    own: &[ReplicaStatus],
    view: &View,
) -> Lags {
    let mut others = handle.seen();
    others.retain(|_, seen| seen.is_heard);
    let heard = others.keys().copied().chain([handle.identity().node]);
    let replicas = others.values().flat_map(|seen| &seen.heartbeat.replicas);
    let reports = replicas.chain(own).map(|status| Report {
        replica: status.replica,
        term: status.term,
        leads: status.leads,
        applied: status.applied,
        bytes: status.bytes,
        voters: status.voters.as_deref().unwrap_or_default(),
        behind: &status.behind,
        replication: &status.replication,
    });
    meter.measure(now, view, &heard.collect(), reports)
}

/// Returns the name of the node whose calls fail, if the fault is a broken link.
pub(crate) fn caller_name(view: &View, fault: &fitness::Fault) -> Option<String> {
    match fault {
        fitness::Fault::BrokenLink { from, .. } => Some(name(view, *from)),
        fitness::Fault::BrokenEdgeLink(link) => Some(link.edge_name.clone()),
        fitness::Fault::HungDisk { .. } | fitness::Fault::Distant { .. } => None,
    }
}

/// Puts a fault into words.
pub(crate) fn describe(view: &View, fault: &fitness::Fault) -> Fault {
    let name = |id| name(view, id);
    match *fault {
        fitness::Fault::BrokenLink { from, to } => {
            let detail = format!("{} cannot call {}", name(from), name(to));
            Fault::new(Fault::BROKEN_LINK, to, Some(from), detail)
        }
        fitness::Fault::BrokenEdgeLink(ref link) => {
            let (edge, target) = (&link.edge_name, name(link.target));
            let detail = format!("the edge node {edge} cannot call {target}");
            Fault::new(Fault::BROKEN_LINK, link.target, Some(link.edge), detail)
        }
        fitness::Fault::HungDisk { node, stall } => {
            let (name, seconds) = (name(node), stall.as_secs());
            let detail = format!("the disk of {name} hangs: a write has waited for {seconds} s");
            Fault::new(Fault::HUNG_DISK, node, None, detail)
        }
        fitness::Fault::Distant { node, round_trip } => {
            let (name, ms) = (name(node), round_trip.as_millis());
            let detail = format!("{name} is distant: it needs {ms} ms to reach a majority");
            Fault::new(Fault::DISTANT, node, None, detail)
        }
    }
}

/// Returns the present faults, as far as this node can know them.
pub(crate) fn faults(handle: &ClusterHandle, view: &View) -> Vec<Fault> {
    let faults = handle.faults();
    faults.iter().map(|fault| describe(view, fault)).collect()
}

/// Returns the condition of each storage node that this node hears, including itself.
pub(crate) fn of_nodes(handle: &ClusterHandle, lags: &Lags) -> Vec<NodeCondition> {
    let (reports, unfit) = (handle.conditions(), handle.unfit());
    let of_node = |node: NodeId| {
        let mut shown = NodeCondition::default();
        (shown.node, shown.backlog) = (node, lags.backlog(node));
        shown.should_not_lead = unfit.get(&node).map(|why| ShouldNotLead {
            reason: why.name().to_owned(),
            detail: why.to_string(),
        });
        if let Some(condition) = reports.condition(node) {
            let links = condition.links.iter();
            let working = links.filter(|(_, link)| link.unanswered < reports.timeout);
            let times = working.filter_map(|(other, link)| Some((*other, link.round_trip?)));
            (shown.round_trips, shown.votes_only) = (times.collect(), condition.votes_only);
        }
        shown
    };
    let heard = reports
        .nodes
        .iter()
        .filter(|(_, its)| its.age < reports.timeout);
    heard.map(|(node, _)| of_node(*node)).collect()
}
