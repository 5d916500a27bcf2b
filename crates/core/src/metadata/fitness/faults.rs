//! Names the broken links, hung disks and distant nodes for operators. A node that nobody hears is down,
//! and its links are not listed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::condition::{EdgeFault, Reports, Unfit};
use super::flaws::HUNG_AFTER;
use crate::id::NodeId;

/// A present fault, with which a cluster is not healthy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Both nodes run, but the calls of `from` get no response from `to`.
    BrokenLink {
        from: NodeId,
        to: NodeId,
    },
    BrokenEdgeLink(EdgeFault),
    HungDisk {
        node: NodeId,
        stall: Duration,
    },
    /// The node needs `round_trip` to hear from a majority, and is not configured to only vote.
    Distant {
        node: NodeId,
        round_trip: Duration,
    },
}

/// Returns the faults that the reports show. `distant` is [`Verdict::distant`](super::Verdict::distant).
#[must_use]
pub fn faults(reports: &Reports, distant: &BTreeSet<NodeId>) -> Vec<Fault> {
    let running = running(reports);
    let mut faults = BTreeSet::new();
    for (node, condition) in reports.conditions() {
        for (&other, link) in &condition.links {
            let directions = [(node, other, link.unanswered), (other, node, link.unheard)];
            let broken = directions
                .into_iter()
                .filter(|(.., silence)| *silence >= reports.timeout && running.contains(&other));
            faults.extend(broken.map(|(from, to, _)| Fault::BrokenLink { from, to }));
        }
        let of_edges = condition.edge_faults.iter();
        let of_edges = of_edges.filter(|fault| running.contains(&fault.target));
        faults.extend(of_edges.cloned().map(Fault::BrokenEdgeLink));
        let stall = condition.stall;
        faults.extend((stall >= HUNG_AFTER).then_some(Fault::HungDisk { node, stall }));
        // A node that has just started has not judged the others yet, but they have judged themselves.
        let is_distant = distant.contains(&node) || condition.unfit == Some(Unfit::Distant);
        let round_trip = reports.majority_round_trip(node);
        let round_trip = round_trip.filter(|time| is_distant && *time >= super::NEAR);
        let round_trip = round_trip.filter(|_| !condition.votes_only);
        faults.extend(round_trip.map(|round_trip| Fault::Distant { node, round_trip }));
    }
    faults.into_iter().collect()
}

/// Returns the nodes that this node, or one whose report is current, has just heard.
fn running(reports: &Reports) -> BTreeSet<NodeId> {
    let recently = reports.timeout / 2;
    let links = reports.conditions().flat_map(|(_, its)| &its.links);
    // Both times start at zero in a new process, before it has heard anything.
    let heard =
        links.filter(|(_, link)| link.round_trip.is_some() || link.unheard < link.unanswered);
    let heard = heard.filter(|(_, link)| link.unanswered.min(link.unheard) < recently);
    let direct = reports.current().map(|(node, _)| node);
    direct.chain(heard.map(|(node, _)| *node)).collect()
}
