//! Tracks whether a new leader's member lists are complete (C30). Times are running times of the
//! shard, in milliseconds.

use std::collections::BTreeSet;

use super::GRACE_MS;
use crate::id::NodeId;

/// How long the first list waits for nodes that have not responded, so that it is nearly complete.
const FIRST_LIST_MS: u64 = 1_000;

/// What a leader can report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Nothing yet.
    Asking,
    /// Who is present, but not who is absent.
    Settling,
    Settled,
}

/// The progress of a new leader in collecting the claims of all nodes.
#[derive(Debug)]
pub(super) struct Settling {
    phase: Phase,
    begun: u64,
    /// The nodes that have not sent all their claims.
    unheard: BTreeSet<NodeId>,
    /// Until this time, members that a restarted node has forgotten may still return.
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

    /// Records that a node has sent all its claims.
    pub(super) fn heard(&mut self, node: NodeId, unsure_ms: u64, now: u64) {
        self.unheard.remove(&node);
        self.unsure_until = self.unsure_until.max(now.saturating_add(unsure_ms));
    }

    /// Returns when the next phase begins, based on the responses so far.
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

    /// Moves to the phase that is due. Returns true if the phase changed.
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
