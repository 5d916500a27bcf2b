//! What storage nodes report about their links and disks, and why one should not lead.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use crate::id::NodeId;

/// Why a node should not lead, from the most to the least grave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unfit {
    /// A write to its log has not returned for seconds, now or recently.
    HungDisk,
    FullDisk,
    /// A node cannot call it, or it cannot call a node, now or recently.
    BrokenLink,
    /// Its configuration says so.
    VotesOnly,
    /// It needs much longer than most nodes to reach a majority.
    Distant,
    /// Its syncs, or the pauses of its process, take much longer than those of most nodes.
    SlowDisk,
}

impl Unfit {
    /// All reasons.
    pub const ALL: [Self; 6] = [
        Self::HungDisk,
        Self::FullDisk,
        Self::BrokenLink,
        Self::VotesOnly,
        Self::Distant,
        Self::SlowDisk,
    ];

    /// Returns the reason's name for programs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::HungDisk => "hung_disk",
            Self::FullDisk => "full_disk",
            Self::BrokenLink => "broken_link",
            Self::VotesOnly => "votes_only",
            Self::Distant => "distant",
            Self::SlowDisk => "slow_disk",
        }
    }

    /// Returns true for the reasons that arise within seconds, and so outlast their cause by a recovery
    /// time.
    #[must_use]
    pub const fn is_fault(self) -> bool {
        matches!(self, Self::HungDisk | Self::BrokenLink)
    }
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HungDisk => "its disk hangs, or did a short while ago",
            Self::FullDisk => "its disk is full",
            Self::BrokenLink => "one of its links is broken, or was a short while ago",
            Self::VotesOnly => "it is configured to only vote",
            Self::Distant => {
                "it is much farther from the other nodes than they are from each other"
            }
            Self::SlowDisk => "its disk, or its process, is much slower than most",
        })
    }
}

/// One node's measurements of its link to another storage node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// How long this node's own calls have got no response, or its new connections have failed.
    pub unanswered: Duration,
    /// How long no call of the other node has arrived.
    pub unheard: Duration,
    /// The shortest recent round trip, or `None` if the other node has never responded.
    pub round_trip: Option<Duration>,
}

/// A storage node that an edge node cannot call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EdgeFault {
    pub target: NodeId,
    pub edge: NodeId,
    pub edge_name: String,
}

impl EdgeFault {
    /// The number of edge nodes that a heartbeat lists for each target. One already moves the leaders,
    /// and a rule that affects a thousand edge nodes must not enlarge every heartbeat.
    pub const MAX_PER_TARGET: usize = 8;
}

/// What a storage node reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    pub links: BTreeMap<NodeId, Link>,
    /// What the edge nodes that are connected to this node cannot call.
    pub edge_faults: Vec<EdgeFault>,
    /// How long the log's current write has been waiting for the disk.
    pub stall: Duration,
    pub votes_only: bool,
    /// The node's verdict on itself.
    pub unfit: Option<Unfit>,
}

/// The latest heartbeat of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeReport {
    /// The time since the heartbeat arrived, as a request or as a response.
    pub age: Duration,
    pub is_full: bool,
    /// The result of [`latency`].
    pub sync: Option<Duration>,
    /// `None` from releases that do not report it.
    pub condition: Option<Condition>,
}

/// The latest reports of all storage nodes, including this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reports {
    pub nodes: BTreeMap<NodeId, NodeReport>,
    /// A link that is silent for this long is broken. After half of this time, that is likely.
    pub timeout: Duration,
}

impl Reports {
    /// Iterates over the reports that are recent enough to describe the present.
    pub(super) fn current(&self) -> impl Iterator<Item = (NodeId, &NodeReport)> {
        let reports = self.nodes.iter().map(|(node, report)| (*node, report));
        reports.filter(|(_, report)| report.age < self.timeout / 2)
    }

    /// Iterates over the conditions of the current reports.
    pub(super) fn conditions(&self) -> impl Iterator<Item = (NodeId, &Condition)> {
        self.current()
            .filter_map(|(node, report)| Some((node, report.condition.as_ref()?)))
    }

    /// Returns what `node` has last reported about itself, unless that node is silent.
    #[must_use]
    pub fn condition(&self, node: NodeId) -> Option<&Condition> {
        let report = self.nodes.get(&node)?;
        report
            .condition
            .as_ref()
            .filter(|_| report.age < self.timeout)
    }

    /// Returns how long `node` needs to hear from a majority of all nodes, which each of its commits takes.
    #[must_use]
    pub fn majority_round_trip(&self, node: NodeId) -> Option<Duration> {
        let links = self.condition(node)?.links.values();
        let working = links.filter(|link| link.unanswered < self.timeout);
        let mut times: Vec<Duration> = working.filter_map(|link| link.round_trip).collect();
        times.sort_unstable();
        times.get((self.nodes.len() / 2).checked_sub(1)?).copied()
    }

    pub(super) fn majority_round_trips(&self) -> BTreeMap<NodeId, Option<Duration>> {
        let heard = self.heard();
        heard
            .map(|(node, _)| (node, self.majority_round_trip(node)))
            .collect()
    }

    pub(super) fn syncs(&self) -> BTreeMap<NodeId, Option<Duration>> {
        self.heard().map(|(node, its)| (node, its.sync)).collect()
    }

    fn heard(&self) -> impl Iterator<Item = (NodeId, &NodeReport)> {
        let reports = self.nodes.iter().map(|(node, report)| (*node, report));
        reports.filter(|(_, report)| report.age < self.timeout)
    }
}

/// The latest round trips to one node.
#[derive(Clone, Debug, Default)]
pub struct RoundTrips(VecDeque<Duration>);

impl RoundTrips {
    /// Ten seconds of heartbeats. Even a flooded node responds to one of them at once, so that load is
    /// not taken for distance.
    const KEPT: usize = 20;

    pub fn record(&mut self, took: Duration) {
        if self.0.len() == Self::KEPT {
            self.0.pop_front();
        }
        self.0.push_back(took);
    }

    #[must_use]
    pub fn shortest(&self) -> Option<Duration> {
        self.0.iter().min().copied()
    }
}

/// Returns the expected latency of a sync on a node, if known.
///
/// `sync` is the disk's recent sync time, if it was used. `wait` is the delay caused by process
/// pauses, if the process has ever paused.
#[must_use]
pub fn latency(sync: Option<Duration>, wait: Option<Duration>, is_slow: bool) -> Option<Duration> {
    match (sync, wait) {
        (Some(sync), wait) => Some(sync + wait.unwrap_or_default()),
        // Even without writes, a node that was marked slow for pausing must report that it has
        // recovered.
        (None, Some(wait)) if is_slow || !wait.is_zero() => Some(wait),
        (None, _) => None,
    }
}
