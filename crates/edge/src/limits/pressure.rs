//! Memory pressure. A node that is low on memory refuses new sessions and limits the bytes that are
//! published, so that the system does not kill it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;

const UNLIMITED: u64 = u64::MAX;

/// Set by the node's memory monitor, and checked before work that needs memory.
#[derive(Debug)]
pub struct Pressure {
    high: AtomicBool,
    /// Bytes that may be published until the memory is measured again.
    allowance: AtomicU64,
}

impl Default for Pressure {
    fn default() -> Self {
        Self {
            high: AtomicBool::new(false),
            allowance: AtomicU64::new(UNLIMITED),
        }
    }
}

impl Pressure {
    pub fn set(&self, high: bool) {
        self.high.store(high, Ordering::Relaxed);
    }

    pub fn is_high(&self) -> bool {
        self.high.load(Ordering::Relaxed)
    }

    /// Limits the bytes that may be published from now on; `None` lifts the limit.
    pub fn allow(&self, bytes: Option<u64>) {
        let bytes = bytes.unwrap_or(UNLIMITED);
        self.allowance.store(bytes, Ordering::Relaxed);
    }

    /// Takes a message's bytes from the allowance, or returns false if it is used up. The last
    /// message may exceed what is left, so that large messages are not starved.
    pub(crate) fn admit(&self, bytes: u64) -> bool {
        let take = |left: u64| (left != UNLIMITED && left > 0).then(|| left.saturating_sub(bytes));
        let order = Ordering::Relaxed;
        self.allowance.try_update(order, order, take) != Err(0)
    }
}

/// Returns the refusal for a new session while memory is low.
pub(crate) fn no_memory() -> Refusal {
    let why = "this node is low on memory: try another one";
    Refusal::new(Code::Overloaded, why).retry_after(2_000)
}
