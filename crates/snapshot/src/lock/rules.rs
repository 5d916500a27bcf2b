//! Decides which locks exclude each other, when a lock has expired, and when its holder must stop.
//!
//! A holder stops well before others count its lock as expired, so two that exclude each other never
//! change the repository at the same time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The time between renewals.
pub(super) const RENEW_EVERY: Duration = Duration::from_secs(60);
/// A lock that was not renewed for this long no longer counts.
pub(super) const EXPIRY: Duration = Duration::from_secs(600);
/// A holder stops after this many failed renewals in a row.
const MAX_FAILURES: u32 = 5;
/// A holder also stops this long after its last renewal, which happens if its process was paused.
const VALIDITY: Duration = Duration::from_secs(480);

/// The command that holds a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Holder {
    Create,
    Prune,
}

/// The time of a write, by the store's clock and by that of the writer's machine.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Written {
    pub(super) by_store_ms: Option<u64>,
    pub(super) by_writer_ms: Option<u64>,
}

impl Written {
    /// Returns the time since an earlier write. The store's clock comes first, because the clocks of
    /// two machines may differ by more than the expiry.
    pub(super) fn since(self, earlier: Self) -> Duration {
        let by_store = self.by_store_ms.zip(earlier.by_store_ms);
        let times = by_store.or(self.by_writer_ms.zip(earlier.by_writer_ms));
        Duration::from_millis(times.map_or(0, |(now, then)| now.saturating_sub(then)))
    }
}

/// The lock of another process.
#[derive(Clone, Debug)]
pub(crate) struct OtherLock {
    pub(crate) path: String,
    /// `None` if the file does not say, in which case it may be any command.
    pub(super) holder: Option<Holder>,
    pub(super) age: Duration,
}

impl OtherLock {
    pub(crate) fn is_expired(&self) -> bool {
        self.age >= EXPIRY
    }

    /// Returns true if `own` must not go on. Only creating snapshots is safe beside itself.
    pub(super) fn excludes(&self, own: Holder) -> bool {
        let is_shared = own == Holder::Create && self.holder == Some(Holder::Create);
        !is_shared && !self.is_expired()
    }
}

/// A moment by both clocks. The monotonic one stands still while a machine sleeps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) monotonic: Duration,
    pub(super) wall_ms: u64,
}

/// What a holder knows about its own lock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    /// When the last successful write began.
    renewed: Moment,
    failures: u32,
}

impl Lease {
    /// Starts the lease of a lock whose first write begins `now`.
    pub(super) fn new(now: Moment) -> Self {
        Self {
            renewed: now,
            failures: 0,
        }
    }

    /// Returns false if the holder must stop.
    pub(super) fn is_valid(self, now: Moment) -> bool {
        let by_wall = Duration::from_millis(now.wall_ms.saturating_sub(self.renewed.wall_ms));
        let age = by_wall.max(now.monotonic.saturating_sub(self.renewed.monotonic));
        self.failures < MAX_FAILURES && age < VALIDITY
    }

    /// Returns the lease after a renewal that ran from `began` to `now`. One that comes too late does
    /// not count, because another command may have run in between.
    pub(super) fn renewed(self, began: Moment, now: Moment) -> Self {
        if self.is_valid(now) {
            Self::new(began)
        } else {
            self
        }
    }

    pub(super) fn failed(self) -> Self {
        let failures = self.failures + 1;
        Self { failures, ..self }
    }
}

#[cfg(test)]
mod tests;
