//! The failure detector, which tracks how long each node has been silent. It does no I/O, and takes
//! the time as an argument.
//!
//! It informs placement and status output, but never elections: each Raft group detects failures by
//! itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fanfare_core::id::NodeId;

/// The time at which each node was last heard from.
#[derive(Clone, Debug)]
pub struct Detector {
    suspect: Duration,
    away: Duration,
    last_message_at: BTreeMap<NodeId, Duration>,
    ticked: Option<Duration>,
}

impl Detector {
    /// Creates a detector that suspects a node after `suspect` of silence, and considers it down
    /// after `away`.
    #[must_use]
    pub fn new(suspect: Duration, away: Duration) -> Self {
        Self {
            suspect,
            away,
            last_message_at: BTreeMap::new(),
            ticked: None,
        }
    }

    /// Sets the nodes to monitor. Call this at least twice in each `suspect` interval.
    ///
    /// A new node counts as heard from now. So do all nodes if this call is late, because that
    /// means that this process was paused.
    pub fn tick(&mut self, nodes: &BTreeSet<NodeId>, now: Duration) {
        let last = self.ticked.replace(now);
        let paused = last.is_some_and(|last| now.saturating_sub(last) >= self.suspect);
        self.last_message_at.retain(|node, _| nodes.contains(node));
        for node in nodes {
            let at = self.last_message_at.entry(*node).or_insert(now);
            if paused {
                *at = now;
            }
        }
    }

    /// Records a message from `node`. Nodes that are not monitored are ignored.
    pub fn record_message(&mut self, node: NodeId, now: Duration) {
        if let Some(at) = self.last_message_at.get_mut(&node) {
            *at = now.max(*at);
        }
    }

    /// Returns how long a node has been silent, or `None` if it is not monitored.
    #[must_use]
    pub fn silence(&self, node: NodeId, now: Duration) -> Option<Duration> {
        self.last_message_at
            .get(&node)
            .map(|at| now.saturating_sub(*at))
    }

    /// Returns true if the node is monitored and is not suspected.
    #[must_use]
    pub fn is_alive(&self, node: NodeId, now: Duration) -> bool {
        let silence = self.silence(node, now);
        silence.is_some_and(|silence| silence < self.suspect)
    }

    /// Returns the nodes that have been down for so long that their replicas should be rebuilt
    /// elsewhere.
    #[must_use]
    pub fn away(&self, now: Duration) -> BTreeSet<NodeId> {
        let nodes = self.last_message_at.iter();
        let gone = nodes.filter(|(_, at)| now.saturating_sub(**at) >= self.away);
        gone.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests;
