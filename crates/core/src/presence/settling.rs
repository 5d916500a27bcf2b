//! How far a new leader can be trusted to know everybody (C30). Times are running times of the shard, in ms.

use std::collections::BTreeSet;

use super::GRACE_MS;
use crate::id::NodeId;

/// The first list waits so long for nodes that have not answered, so that it is nearly whole.
const FIRST_LIST_MS: u64 = 1_000;

/// What a leader may say.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Nothing yet.
    Asking,
    /// Who is here, but not who is not.
    Settling,
    Settled,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Settling {
    phase: Phase,
    begun: u64,
    /// Nodes that have not claimed all that they have.
    unheard: BTreeSet<NodeId>,
    /// Until then people may come back whom a restarted node has forgotten.
    unsure_until: u64,
}

impl Settling {
    pub(super) fn new(nodes: BTreeSet<NodeId>, now: u64) -> Self {
        Self {
            phase: Phase::Asking,
            begun: now,
            unheard: nodes,
            unsure_until: 0,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    /// A node has claimed all that it has.
    pub(super) fn heard(&mut self, node: NodeId, unsure_ms: u64, now: u64) {
        self.unheard.remove(&node);
        self.unsure_until = self.unsure_until.max(now.saturating_add(unsure_ms));
    }

    /// When the next phase begins, as far as is known now.
    pub(super) fn due_ms(&self) -> Option<u64> {
        let (all_heard, last) = (self.unheard.is_empty(), self.begun + GRACE_MS);
        match self.phase {
            Phase::Asking if all_heard => Some(self.begun),
            Phase::Asking => Some(self.begun + FIRST_LIST_MS),
            Phase::Settling if all_heard => Some(self.unsure_until.min(last)),
            Phase::Settling => Some(last),
            Phase::Settled => None,
        }
    }

    /// True if another phase has begun.
    pub(super) fn advance(&mut self, now: u64) -> bool {
        let before = self.phase;
        while self.due_ms().is_some_and(|due| due <= now) {
            self.phase = match self.phase {
                Phase::Asking => Phase::Settling,
                Phase::Settling | Phase::Settled => Phase::Settled,
            };
        }
        self.phase != before
    }
}
