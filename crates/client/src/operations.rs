//! Tracks operations in progress in the order in which they began, so that a caller can wait for
//! the earlier ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A set of operations in progress. It has no limit of its own; its users enforce one.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    open: Mutex<Open>,
    finished: Notify,
}

#[derive(Debug, Default)]
struct Open {
    next: u64,
    numbers: BTreeSet<u64>,
}

/// Marks an operation as finished when it is dropped.
#[derive(Debug)]
pub(crate) struct Ticket {
    operations: Arc<Operations>,
    number: u64,
}

impl Operations {
    /// Registers a new operation.
    pub(crate) fn begin(self: &Arc<Self>) -> Ticket {
        let mut open = self.open.lock();
        let number = open.next;
        open.next += 1;
        open.numbers.insert(number);
        Ticket {
            operations: self.clone(),
            number,
        }
    }

    /// Returns the number of operations in progress.
    pub(crate) fn len(&self) -> usize {
        self.open.lock().numbers.len()
    }

    /// Waits until fewer than `limit` operations are in progress. Cancel safe.
    pub(crate) async fn wait_until_below(&self, limit: usize) {
        self.wait_until(|open| open.numbers.len() < limit).await;
    }

    /// Waits until all operations that began earlier have finished. Cancel safe.
    pub(crate) async fn wait_for_earlier(&self) {
        let next = self.open.lock().next;
        let has_no_earlier = |open: &Open| open.numbers.range(..next).next().is_none();
        self.wait_until(has_no_earlier).await;
    }

    async fn wait_until(&self, condition: impl Fn(&Open) -> bool) {
        loop {
            // This future receives notifications from its creation on, even before it is polled.
            let notified = self.finished.notified();
            if condition(&self.open.lock()) {
                return;
            }
            notified.await;
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.operations.open.lock().numbers.remove(&self.number);
        self.operations.finished.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
