//! What a full tenant may still store through one node, to replace values and announce deletions.
//!
//! The overdraft is counted from the tenant's usage and not from its limit, because a burst or a
//! lowered quota can leave a tenant far above the limit.

/// A tenant's overdrafts on all nodes add up to 1/N of its limit. Replacing a value or announcing a
/// deletion appends a message, so an unlimited overdraft would let a tenant evade its quota.
const LIMIT_DIVISOR: u64 = 4;
/// The smallest overdraft on a node, so that even a tiny quota allows about a hundred small
/// messages.
const MIN_BYTES: u64 = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct Overdraft {
    /// The tenant's lowest known usage since its first write from the overdraft, or `None` before that
    /// write. After a measurement, only the bytes above this usage still count against the overdraft.
    base: Option<u64>,
    taken: u64,
}

impl Overdraft {
    /// Returns true if this node's overdraft is not used up. `nodes` is the number of storage
    /// nodes.
    pub(super) fn has_room(&self, limit: u64, nodes: u64) -> bool {
        self.taken < (limit / LIMIT_DIVISOR / nodes).max(MIN_BYTES)
    }

    pub(super) fn take(&mut self, bytes: u64, used: u64) {
        self.base.get_or_insert(used);
        self.taken += bytes;
    }

    /// Lowers the used part of the overdraft after a measurement, so that the tenant is not charged for
    /// bytes that have since expired or been deleted. `used` is an upper bound of the tenant's current
    /// usage.
    pub(super) fn correct(&mut self, used: u64) {
        if let Some(base) = &mut self.base {
            *base = used.min(*base);
            self.taken = self.taken.min(used - *base);
        }
    }
}
