//! The pins of this node, through which a snapshot of the cluster reads its replicas.
//! `history::pinning` opens them, and `core::pins` decides when they end.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::pins::Pins;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::archive::PinnedFiles;

/// The reason why a request for a pin has failed.
#[derive(Debug, thiserror::Error)]
pub enum PinError {
    /// The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// The reader has to begin again with another pin.
    #[error("{0}")]
    Failed(String),
}

/// The files of a pin or the reason why it has none, once its checkpoint has been written.
pub(crate) type Preparation = watch::Receiver<Option<Result<Arc<PinnedFiles>, String>>>;

#[derive(Default)]
pub(crate) struct NodePins {
    pub(crate) table: Mutex<Pins<Preparation>>,
    /// Notified when a pin is opened.
    pub(crate) opened: Notify,
}

/// Returns the files of a pin, if they are ready.
pub(crate) fn files_of(preparation: &Preparation) -> Option<Arc<PinnedFiles>> {
    preparation.borrow().as_ref()?.as_ref().ok().cloned()
}

impl NodePins {
    /// Ends the pins that are idle, or that are in the way on a low disk.
    pub(crate) fn expire(&self, now: Duration, is_disk_low: bool) {
        let keeps_space = |pin: &Preparation| files_of(pin).is_some_and(|all| all.keeps_space());
        self.table.lock().expire(now, is_disk_low, keeps_space);
    }
}
