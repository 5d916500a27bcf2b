//! Tells a leader which other nodes should take over from it, and which of them to prefer.

use std::collections::{BTreeMap, BTreeSet};

use super::flaws::{Flaws, GRADES};
use crate::id::NodeId;

/// How good a leader another node would be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    flaws: [usize; GRADES],
    is_recovering: bool,
    is_better: bool,
    /// The nodes whose votes it would not get.
    missed: BTreeSet<NodeId>,
}

impl Peer {
    /// `hung` is this node if its disk hangs, because such a node cannot vote.
    pub(super) fn new(
        flaws: &Flaws,
        is_better: bool,
        is_recovering: bool,
        hung: Option<NodeId>,
    ) -> Self {
        Self {
            flaws: flaws.counts(),
            is_recovering,
            is_better,
            missed: flaws.missed().chain(hung).collect(),
        }
    }
}

/// The other storage nodes, as candidates for the leaderships of this one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Successors(BTreeMap<NodeId, Peer>);

impl Successors {
    pub(super) fn add(&mut self, node: NodeId, peer: Peer) {
        self.0.insert(node, peer);
    }

    /// Returns true if some node is better than this one.
    #[must_use]
    pub fn any_is_better(&self) -> bool {
        self.0.values().any(|peer| peer.is_better)
    }

    /// Returns true if `node` should take over a group whose voters are on the nodes `voters`: it is
    /// better than this node, and would get the votes of a majority.
    #[must_use]
    pub fn should_take_over(&self, node: NodeId, voters: &[NodeId]) -> bool {
        self.0.get(&node).is_some_and(|peer| {
            let called = voters.iter().filter(|voter| !peer.missed.contains(voter));
            peer.is_better && called.count() * 2 > voters.len()
        })
    }

    /// Returns a key by which the best leader sorts first.
    #[must_use]
    pub fn rank(&self, node: NodeId) -> impl Ord + use<> {
        let peer = self.0.get(&node);
        peer.map(|peer| (peer.flaws, peer.is_recovering))
            .unwrap_or_default()
    }
}
