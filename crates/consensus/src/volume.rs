//! The volume that a store is on, and the space that is reserved on it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use fanfare_host::{Disk, Space};

use crate::disk::is_full;

/// A callback that runs once when the node's log can no longer be trusted. The node must then exit.
pub type OnPoison = Arc<dyn Fn(&io::Error) + Send + Sync>;

/// The free space that is reserved for votes, metadata and the log's next segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// The minimum in bytes.
    pub bytes: u64,
    /// The minimum as a percentage of the volume.
    pub percent: u64,
}

impl Default for Reserve {
    fn default() -> Self {
        Self {
            bytes: 256 << 20,
            percent: 2,
        }
    }
}

impl Reserve {
    /// Returns the number of bytes to keep free on a volume of `total` bytes.
    #[must_use]
    pub fn of(self, total: u64) -> u64 {
        self.bytes.max(total / 100 * self.percent)
    }

    /// Returns true if work that frees space afterwards, such as a rewrite, may write `bytes`.
    ///
    /// Such work may use half of the reserve, or a full node could never free anything. If another
    /// program has taken that half, small jobs must still run: each may use half of the free space
    /// above the last sixteenth of the reserve, which stays for votes and metadata.
    ///
    /// With a reserve of 256 MiB, a job may write 128 MiB if 256 MiB are free, 42 MiB if 100 MiB
    /// are free, and nothing if 16 MiB are free.
    pub(crate) fn lends(self, space: Space, bytes: u64) -> bool {
        let above = |divisor: u64| space.free.checked_sub(self.of(space.total) / divisor);
        above(2) >= Some(bytes) || above(16).map(|left| left / 2) >= Some(bytes)
    }
}

/// The volume of a store, for those that write files to it.
#[derive(Clone)]
pub struct Volume {
    pub disk: Arc<dyn Disk>,
    /// A directory on the volume.
    pub dir: PathBuf,
    pub reserve: Reserve,
    /// Call this if a write fails for another reason than a full volume.
    pub on_poison: OnPoison,
}

impl Volume {
    /// Returns true if `bytes` can be written. With `uses_reserve`, they may take half of the log's
    /// reserve. This blocks.
    #[must_use]
    pub fn has_room(&self, bytes: u64, uses_reserve: bool) -> bool {
        // If the free space is unknown, the caller continues until a write fails.
        self.disk.space(&self.dir).map_or(true, |space| {
            let reserve = self.reserve.of(space.total) / if uses_reserve { 2 } else { 1 };
            space.free >= reserve.saturating_add(bytes)
        })
    }

    /// Returns true if work that frees space afterwards may write `bytes` in all. This blocks.
    #[must_use]
    pub fn has_room_to_free(&self, bytes: u64) -> bool {
        let space = self.disk.space(&self.dir);
        space.map_or(true, |space| self.reserve.lends(space, bytes))
    }

    /// Reports a failed write. Unless the volume is only full, the node then exits.
    pub fn report(&self, error: &io::Error) {
        if !is_full(error) {
            (self.on_poison)(error);
        }
    }
}
