//! Tracks how much of a leader's log each follower has acknowledged, to detect a follower whose
//! disk has lost acknowledged entries.
//!
//! Such a follower's responses are hidden from openraft, which treats a log that goes backwards as
//! a broken invariant of the leader itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::id::ReplicaId;
use parking_lot::Mutex;

/// The acknowledged index of each follower. Clones share the same state. To bound its size, entries
/// from earlier terms are only kept for followers that lost data.
#[derive(Clone, Debug, Default)]
pub(crate) struct Acked(Arc<Mutex<BTreeMap<ReplicaId, AckState>>>);

#[derive(Clone, Copy, Debug, Default)]
struct AckState {
    term: u64,
    /// The highest index that the follower acknowledged in `term`.
    index: u64,
    regressed: bool,
}

impl Acked {
    /// Records that `replica` acknowledged the log up to `index` to the leader of `term`.
    pub(crate) fn stored(&self, replica: ReplicaId, term: u64, index: u64) {
        let mut all = self.0.lock();
        if all.values().any(|known| known.term < term) {
            all.retain(|_, known| known.term >= term || known.regressed);
        }
        let known = all.entry(replica).or_default();
        match known.term.cmp(&term) {
            std::cmp::Ordering::Less => (known.term, known.index) = (term, index),
            std::cmp::Ordering::Equal => known.index = known.index.max(index),
            // This is a late response from an earlier term.
            std::cmp::Ordering::Greater => {}
        }
    }

    /// Records that `replica` told the leader of `term` that it lacks the entry at `index`. If it
    /// had acknowledged that entry in the same term, marks it as having lost data and returns true.
    pub(crate) fn lacks(&self, replica: ReplicaId, term: u64, index: u64) -> bool {
        let mut all = self.0.lock();
        let Some(known) = all.get_mut(&replica) else {
            return false;
        };
        let regressed = known.term == term && index <= known.index;
        if regressed && !known.regressed {
            tracing::error!(
                %replica, acked = known.index, lacks = index,
                "a replica has lost entries that it had acknowledged, so it is no longer trusted: check that \
                 node's disk"
            );
            known.regressed = true;
        }
        regressed
    }

    /// Returns the followers that have lost acknowledged entries since this replica started.
    pub(crate) fn regressed(&self) -> Vec<ReplicaId> {
        let all = self.0.lock();
        let gone = all.iter().filter(|(_, known)| known.regressed);
        gone.map(|(replica, _)| *replica).collect()
    }
}

#[cfg(test)]
mod tests;
