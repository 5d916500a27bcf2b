//! The resources that a node's log and all its snapshots share.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_host::{Clock, Disk, Space};
use tokio::sync::Semaphore;

use crate::{Metrics, OnPoison, Reserve, StoreOptions};

/// The maximum number of snapshots that a node receives at once. Further senders are told to retry.
const MAX_RECEIVING: usize = 4;

/// The shared resources of one store. Clones refer to the same ones.
#[derive(Clone)]
pub(crate) struct StoreContext {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) reserve: Reserve,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) on_poison: OnPoison,
    /// Allows one snapshot to be written at a time.
    pub(crate) building: Arc<Semaphore>,
    pub(crate) receiving: Arc<Semaphore>,
    /// Set when the store closes, after which nothing is written.
    closed: Arc<AtomicBool>,
}

impl StoreContext {
    pub(crate) fn new(disk: Arc<dyn Disk>, options: &StoreOptions, on_poison: OnPoison) -> Self {
        Self {
            disk,
            clock: Arc::clone(&options.clock),
            reserve: options.reserve,
            metrics: Arc::clone(&options.metrics),
            on_poison,
            building: Arc::new(Semaphore::new(1)),
            receiving: Arc::new(Semaphore::new(MAX_RECEIVING)),
            closed: Arc::default(),
        }
    }

    /// Aborts the current snapshot and waits for it to stop, since another process may open the store
    /// next.
    pub(crate) async fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        // An error means that the semaphore is already closed, so nothing is being written.
        drop(self.building.acquire().await);
        self.building.close();
    }

    pub(crate) fn check_open(&self) -> io::Result<()> {
        if self.closed.load(Ordering::SeqCst) {
            let text = "the store is closed";
            return Err(io::Error::new(io::ErrorKind::Interrupted, text));
        }
        Ok(())
    }

    /// Fails if there is no space to continue a snapshot of which `written` bytes are on the disk. It
    /// may use part of the log's reserve, because it lets the log shrink.
    pub(crate) fn room(&self, dir: &Path, written: u64) -> io::Result<()> {
        let before = |space: Space| Space {
            free: space.free.saturating_add(written),
            ..space
        };
        match self.disk.space(dir) {
            Ok(space) if !self.reserve.lends(before(space), written) => {
                let text = "a checkpoint would use the space that the log reserves";
                Err(io::Error::new(io::ErrorKind::StorageFull, text))
            }
            // If the free space is unknown, continue until a write fails.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Blocks for `time` to leave the disk to the log. This is skipped on a simulated disk, and
    /// outside a runtime, where nothing competes for the disk.
    pub(crate) fn pause(&self, time: Duration) {
        if self.disk.lag().is_some() {
            return;
        }
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.block_on(self.clock.sleep(time));
        }
    }
}
