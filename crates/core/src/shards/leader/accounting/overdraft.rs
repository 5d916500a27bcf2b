//! What a full tenant may still store through one node to finish its work.
//!
//! It is counted from the tenant's usage and not from its limit, because a burst or a lowered quota
//! can leave a tenant far above that.

/// All nodes together allow 1/N of the limit, and each at least the next amount, which is about a
/// hundred small messages.
const LIMIT_DIVISOR: u64 = 4;
const MIN_BYTES: u64 = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct Overdraft {
    /// The lowest usage since the first bytes were taken. It never rises while the tenant is full.
    base: Option<u64>,
    taken: u64,
}

impl Overdraft {
    /// Returns true if one of `nodes` may admit another message beyond `limit`.
    pub(super) fn has_room(&self, limit: u64, nodes: u64) -> bool {
        self.taken < (limit / LIMIT_DIVISOR / nodes).max(MIN_BYTES)
    }

    pub(super) fn take(&mut self, bytes: u64, used: u64) {
        self.base.get_or_insert(used);
        self.taken += bytes;
    }

    /// Gives back what the tenant has not kept. `used` is an upper bound from a new measurement.
    pub(super) fn correct(&mut self, used: u64) {
        if let Some(base) = &mut self.base {
            *base = used.min(*base);
            self.taken = self.taken.min(used - *base);
        }
    }
}
