//! Measures the sync latency of the log's disk as an exponential moving average, and its bandwidth.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::bandwidth::{Bandwidth, LogSync};
use fanfare_host::Clock;
use parking_lot::Mutex;

/// The newest sync has a weight of `1 / SMOOTHING` in the average latency, so one slow sync fades
/// quickly.
const SMOOTHING: u32 = 8;
/// A sync that takes this long has moved the leaders as a hung disk. It enters the average only if the sync
/// before it was as long, because one stall would otherwise mark the disk as slow for minutes.
const STALL: Duration = Duration::from_secs(4);
/// The average expires after this long without a sync.
const MAX_AGE: Duration = Duration::from_secs(60);

/// The average sync latency, and the duration of the writer's current operation.
pub(super) struct SyncTime {
    clock: Arc<dyn Clock>,
    known: Mutex<Timings>,
}

#[derive(Debug, Default)]
struct Timings {
    /// The start time of the current sync.
    began: Option<Duration>,
    /// The start time of the writer's current work, which also includes creating and removing
    /// segments.
    works: Option<Duration>,
    /// The average sync latency, and the time at which the last sync ended.
    mean: Option<(Duration, Duration)>,
    /// True if the last sync took at least `STALL`.
    has_stalled: bool,
    bandwidth: Bandwidth,
}

impl SyncTime {
    /// Creates a tracker with no samples.
    pub(super) fn by(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            known: Mutex::default(),
        }
    }

    /// Starts timing a sync, unless one is already being timed.
    pub(super) fn begin(&self) {
        let now = self.clock.now();
        let mut known = self.known.lock();
        known.began.get_or_insert(now);
        known.works.get_or_insert(now);
    }

    /// Records that the writer is idle.
    pub(super) fn done(&self) {
        self.known.lock().works = None;
    }

    /// Returns how long the writer's current work has been running.
    pub(super) fn work_elapsed(&self) -> Duration {
        let since = self.known.lock().works;
        since.map_or(Duration::ZERO, |since| {
            self.clock.now().saturating_sub(since)
        })
    }

    /// Stops timing a sync without changing the average, because there was nothing to sync.
    pub(super) fn cancel(&self) {
        self.known.lock().began = None;
    }

    /// Stops timing the current sync, adds its duration to the average, and returns the duration.
    /// `is_full` says that the sync had no room for more than its `bytes`.
    pub(super) fn end(&self, bytes: u64, is_full: bool) -> Duration {
        let now = self.clock.now();
        let mut known = self.known.lock();
        let began = known.began.take().unwrap_or(now);
        let took = now.saturating_sub(began);
        let had_stalled = std::mem::replace(&mut known.has_stalled, took >= STALL);
        if took < STALL || had_stalled {
            let mean = known.average(now);
            let mean = mean.map_or(took, |old| (old * (SMOOTHING - 1) + took) / SMOOTHING);
            known.mean = Some((mean, now));
        }
        known.bandwidth.record(LogSync {
            bytes,
            took,
            is_full,
        });
        took
    }

    /// Returns the time that the disk needs for `bytes`, apart from its latency.
    pub(super) fn time_for(&self, bytes: u64) -> Duration {
        self.known.lock().bandwidth.wait_for(bytes)
    }

    /// Returns the average sync latency, or `None` if no sync has ended within `MAX_AGE`.
    pub(super) fn average(&self) -> Option<Duration> {
        self.known.lock().average(self.clock.now())
    }
}

impl Timings {
    fn average(&self, now: Duration) -> Option<Duration> {
        let fresh = self
            .mean
            .filter(|(_, at)| now.saturating_sub(*at) < MAX_AGE);
        fresh.map(|(mean, _)| mean)
    }
}

#[cfg(test)]
mod tests;
