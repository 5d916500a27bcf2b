//! Names the broken links, hung disks and distant nodes for operators. A node that nobody hears is down,
//! and its links are not listed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Verdict;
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

/// Returns the faults that the reports show, and the links that keep failing.
#[must_use]
pub fn faults(reports: &Reports, verdict: &Verdict) -> Vec<Fault> {
    let (running, distant) = (running(reports), &verdict.distant);
    let faltering = verdict.faltering.iter().copied();
    let faltering = faltering.filter(|(from, to)| running.contains(from) && running.contains(to));
    let links = broken_links(reports, &running).into_iter().chain(faltering);
    let mut faults: BTreeSet<Fault> = links
        .map(|(from, to)| Fault::BrokenLink { from, to })
        .collect();
    for (node, condition) in reports.conditions() {
        let of_edges = condition.edge_faults.iter();
        let of_edges = of_edges.filter(|fault| running.contains(&fault.target));
        faults.extend(of_edges.cloned().map(Fault::BrokenEdgeLink));
        let stall = condition.stall;
        faults.extend((stall >= HUNG_AFTER).then_some(Fault::HungDisk { node, stall }));
        // A node that has just started has not found the distant nodes yet, but each reports that itself.
        let is_distant = distant.contains(&node) || condition.unfit == Some(Unfit::Distant);
        let round_trip = reports.majority_round_trip(node);
        let round_trip = round_trip.filter(|time| is_distant && *time >= super::NEAR);
        let round_trip = round_trip.filter(|_| !condition.votes_only);
        faults.extend(round_trip.map(|round_trip| Fault::Distant { node, round_trip }));
    }
    faults.into_iter().collect()
}

/// Returns the directions between running nodes in which calls get no response.
fn broken_links(reports: &Reports, running: &BTreeSet<NodeId>) -> BTreeSet<(NodeId, NodeId)> {
    let mut broken = BTreeSet::new();
    for (node, condition) in reports.conditions() {
        let links = condition
            .links
            .iter()
            .filter(|(other, _)| running.contains(other));
        for (&other, link) in links {
            broken.extend((link.unanswered >= reports.timeout).then_some((node, other)));
            broken.extend((link.unheard >= reports.timeout).then_some((other, node)));
        }
    }
    broken
}

/// Remembers the failures of links, so that a link that keeps failing does not look healthy in between.
#[derive(Clone, Debug, Default)]
pub(super) struct LinkHistory {
    running_since: BTreeMap<NodeId, Duration>,
    /// When each direction was last broken, and whether that was a relapse.
    broken: BTreeMap<(NodeId, NodeId), (Duration, bool)>,
}

impl LinkHistory {
    /// The links of a node that has just returned are still reconnecting, which is no failure.
    const RECONNECTING: Duration = Duration::from_secs(5);
    /// A failure is a relapse if the link has worked for a time within this range.
    const RELAPSE: std::ops::Range<Duration> = Duration::from_secs(2)..Duration::from_secs(60);
    /// How long a link stays a fault after a relapse.
    const LISTED_FOR: Duration = Duration::from_secs(20);

    /// Returns the directions that have recently had a relapse.
    pub(super) fn round(&mut self, now: Duration, reports: &Reports) -> BTreeSet<(NodeId, NodeId)> {
        let running = running(reports);
        let since = |node: &NodeId| (*node, self.running_since.get(node).copied().unwrap_or(now));
        self.running_since = running.iter().map(since).collect();
        let is_settled = |node| {
            let since = self.running_since.get(&node);
            since.is_some_and(|since| now >= *since + Self::RECONNECTING)
        };
        self.broken
            .retain(|_, (at, _)| now < *at + Self::RELAPSE.end);
        for (from, to) in broken_links(reports, &running) {
            if is_settled(from) && is_settled(to) {
                let (at, is_relapse) = self.broken.entry((from, to)).or_insert((now, false));
                *is_relapse |= now >= *at + Self::RELAPSE.start;
                *at = now;
            }
        }
        let listed = self
            .broken
            .iter()
            .filter(|(_, (at, is_relapse))| *is_relapse && now < *at + Self::LISTED_FOR);
        listed.map(|(direction, _)| *direction).collect()
    }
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
