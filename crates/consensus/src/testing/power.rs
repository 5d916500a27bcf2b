//! Fault injection for the disk of a test node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_host::{Faults, JournalDisk, Operation, VolatileDisk};

/// The fault controls of one node's disk.
#[derive(Clone)]
pub(crate) struct Power {
    pub(super) disk: VolatileDisk,
    /// The faults for files in the replica directories.
    pub(crate) faults: Faults,
    /// The faults for the log's segments.
    pub(crate) of_log: Faults,
    /// Set by the first failure that is fatal to the node.
    pub(crate) poisoned: Arc<AtomicBool>,
    /// Every change to the disk since the node started.
    pub(crate) journal: JournalDisk,
}

impl Power {
    /// Makes the syncs of a simulated log take longer than a test waits before it cuts the power.
    pub(crate) fn stall_log(&self) {
        self.of_log.slow(Operation::Sync, Duration::from_secs(15));
    }

    /// Cuts the power, after which nothing reaches the disk.
    pub(crate) fn cut(&self) {
        self.disk.kill();
        self.of_log.slow(Operation::Sync, Duration::ZERO);
        self.poisoned.store(true, Ordering::SeqCst);
    }
}
