//! Decides whether the log accepts messages. Its directory must still exist, and its volume must
//! have more free space than the reserve. Followers may use a small part of the reserve.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::readiness::Store;
use fanfare_host::{HeldDir, Space, begin};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::segment;
use crate::context::StoreContext;

/// The interval between free space checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The free space is also checked whenever the log has grown by the reserve divided by this number,
/// because a burst can write more than the reserve within one `CHECK_INTERVAL`.
const CHECKS_PER_RESERVE: u64 = 16;

pub(super) struct SpaceMonitor {
    pub(super) context: StoreContext,
    pub(super) dir: PathBuf,
    /// A handle that reveals whether the log's directory has been removed or replaced. The field is
    /// `None` on a disk whose directories no other process can change.
    held: Option<HeldDir>,
    known: Mutex<Sample>,
}

#[derive(Clone, Copy)]
struct Sample {
    /// The time at which the last check of the free space finished, or the running check started.
    at: Duration,
    checking: bool,
    store: Store,
    /// Whether the last check failed, in which case the previous result still applies.
    failing: bool,
    /// The number of reserve bytes that followers may still use while the disk is full.
    spare: u64,
    /// Whether enough of the reserved disk space is left to accept the log entries that free space.
    has_reserve: bool,
    /// The size of the volume, once it is known.
    volume: Option<u64>,
    /// The bytes that the log has accepted since the last check started.
    added: u64,
}

impl SpaceMonitor {
    /// Creates the monitor and runs the first check. This blocks.
    pub(super) fn new(context: StoreContext, dir: PathBuf) -> io::Result<Self> {
        let known = Mutex::new(Sample {
            at: context.clock.now(),
            checking: false,
            store: Store::Takes,
            failing: false,
            spare: 0,
            has_reserve: true,
            volume: None,
            added: 0,
        });
        let room = Self {
            held: context.disk.hold(&dir)?,
            context,
            dir,
            known,
        };
        room.check();
        Ok(room)
    }

    /// Returns false if the latest check found that the disk is full or the log's directory is
    /// gone.
    pub(super) fn is_enough(self: &Arc<Self>) -> bool {
        self.store() == Store::Takes
    }

    /// Returns true if the log accepts the entries that free space, which may use the reserve on a
    /// full disk.
    pub(super) fn has_reserve(self: &Arc<Self>) -> bool {
        self.is_enough() || self.known.lock().has_reserve
    }

    pub(super) fn volume_bytes(&self) -> Option<u64> {
        self.known.lock().volume
    }

    /// Returns how long the current check of the free space has been running, or zero if no check
    /// is running.
    pub(super) fn check_elapsed(&self) -> Duration {
        let known = *self.known.lock();
        match known.checking {
            true => self.context.clock.now().saturating_sub(known.at),
            false => Duration::ZERO,
        }
    }

    /// Records that the log has accepted `bytes`, and checks the free space if a check is due.
    pub(super) fn add(self: &Arc<Self>, bytes: u64) {
        self.known.lock().added += bytes;
        self.store();
    }

    fn is_outdated(&self, sample: &Sample, now: Duration) -> bool {
        let reserve = self.context.reserve.of(sample.volume.unwrap_or(0));
        now.saturating_sub(sample.at) >= CHECK_INTERVAL
            || (reserve > 0 && sample.added > reserve / CHECKS_PER_RESERVE)
    }

    /// Returns the result of the latest check of the disk, and starts a new check if the result is
    /// outdated. A volume that does not report its free space counts as having room.
    pub(super) fn store(self: &Arc<Self>) -> Store {
        let now = self.context.clock.now();
        let before = {
            let mut known = self.known.lock();
            let before = *known;
            if before.checking || !self.is_outdated(&before, now) {
                return before.store;
            }
            (known.at, known.checking, known.added) = (now, true, 0);
            before
        };
        // Check in the background where possible, so that a hung disk cannot block the caller.
        if Handle::try_current().is_err() {
            self.check();
            return self.known.lock().store;
        }
        let room = Arc::clone(self);
        begin(&*self.context.disk, move || room.check());
        before.store
    }

    fn check(&self) {
        let found = self.is_gone().and_then(|gone| match gone {
            true => Ok(None),
            false => self.context.disk.space(&self.dir).map(Some),
        });
        let mut known = self.known.lock();
        let (before, failing) = (known.store, found.is_err());
        known.store = match found {
            Ok(Some(space)) => {
                let enough = self.has_enough_space(space, before != Store::Full);
                known.volume = Some(space.total);
                known.has_reserve = self.context.reserve.lends(space, 0);
                if before != Store::Full && !enough {
                    known.spare = space.free / 4;
                }
                match enough {
                    true => Store::Takes,
                    false => Store::Full,
                }
            }
            Ok(None) => {
                (known.spare, known.has_reserve) = (0, false);
                Store::Gone
            }
            Err(error) => {
                if !known.failing {
                    tracing::warn!(%error, dir = %self.dir.display(), "the free space is not known");
                }
                before
            }
        };
        self.log_transition(before, known.store);
        (known.at, known.checking) = (self.context.clock.now(), false);
        known.failing = failing;
        self.context
            .metrics
            .log_full
            .set(u64::from(known.store == Store::Full));
    }

    /// Returns true if the log's open files are no longer in its directory's path, so that a
    /// restart would not find them. An error means that the directory could not be examined.
    fn is_gone(&self) -> io::Result<bool> {
        let Some(held) = &self.held else {
            return Ok(false);
        };
        if !held.still_exists()? {
            return Ok(true);
        }
        let files = self.context.disk.list(&self.dir)?;
        Ok(!files.iter().any(|path| segment::number(path).is_some()))
    }

    fn log_transition(&self, before: Store, now: Store) {
        let dir = self.dir.display();
        match (before == Store::Gone, now == Store::Gone) {
            (false, true) => tracing::error!(
                %dir,
                "the data directory was deleted, moved or replaced: messages are refused, and other nodes \
                 take over. If it was moved, put it back; otherwise replace the node"
            ),
            (true, false) => tracing::warn!(%dir, "the data directory is back"),
            (true, true) | (false, false) => {}
        }
    }

    fn has_enough_space(&self, space: Space, before: bool) -> bool {
        let (free, reserve) = (space.free, self.context.reserve.of(space.total));
        // Require a little extra space before leaving the full state, so that the log does not keep
        // switching between accepting and refusing messages.
        let wanted = match before {
            true => reserve,
            false => reserve + reserve / 16,
        };
        let enough = free > wanted;
        self.context.metrics.free_bytes.set(free);
        self.context.metrics.reserve_bytes.set(reserve);
        match (before, enough) {
            (true, false) => tracing::error!(
                free, reserve, dir = %self.dir.display(),
                "the disk is full: messages are refused, and other nodes take over"
            ),
            (false, true) => tracing::warn!(
                free, reserve, dir = %self.dir.display(),
                "the disk has room again: messages are accepted"
            ),
            (true, true) | (false, false) => {}
        }
        enough
    }

    /// Returns true if a follower may append `bytes` of entries.
    ///
    /// On a full disk, a follower may still use part of the reserve, for the entries already in
    /// flight and a new leader's first entry. A leader must commit its first entry before it can
    /// serve reads, or tell a publisher that a message was certainly not stored.
    pub(super) fn takes(self: &Arc<Self>, bytes: u64) -> bool {
        if self.is_enough() {
            return true;
        }
        let mut known = self.known.lock();
        let left = known.spare.checked_sub(bytes);
        known.spare = left.unwrap_or(known.spare);
        left.is_some()
    }
}

#[cfg(test)]
mod tests;
