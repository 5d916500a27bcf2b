//! Estimates how much of a sync's time is due to its size, and not to the latency of the disk.
//!
//! A slow sync makes the *next* one large. Between consecutive syncs, latency alone therefore gives
//! slopes of time over bytes that are mostly zero, while a limit on bandwidth gives its inverse.

use std::collections::VecDeque;
use std::time::Duration;

/// Two syncs give a slope if their sizes differ by this many bytes, and by 1/N of the larger one.
/// Smaller differences would only measure jitter.
const MIN_DIFFERENCE: u64 = 16 << 10;
const DIFFERENCE_DIVISOR: u64 = 4;
/// The estimate is the lower quartile of this many slopes. Random latency makes up to half of all
/// slopes positive, so their median would often take it for a lack of bandwidth.
const MAX_SLOPES: usize = 8;
/// An unknown disk is assumed to write 10 MB a second, in seconds per byte.
const FIRST_SLOPE: f64 = 1e-7;
/// The longest wait that one slope alone can show. It is between half the default target of admission
/// and the target, so that a window stops doubling but does not shrink.
const MAX_SUSPECTED: Duration = Duration::from_millis(90);

/// One sync of the log.
#[derive(Clone, Copy, Debug)]
pub struct LogSync {
    pub bytes: u64,
    pub took: Duration,
    /// True if the sync had no room for all the records that were waiting.
    pub is_full: bool,
}

impl LogSync {
    fn seconds_per_byte(self) -> f64 {
        self.took.as_secs_f64() / self.bytes.max(1) as f64
    }

    /// Returns the seconds that each further byte has cost, if the two syncs show that.
    fn slope_since(self, previous: Self) -> Option<f64> {
        if self.is_full && previous.is_full {
            // A full sync cannot grow, so further bytes cost whole syncs.
            return Some(self.seconds_per_byte());
        }
        let needed = MIN_DIFFERENCE.max(self.bytes.max(previous.bytes) / DIFFERENCE_DIVISOR);
        (self.bytes.abs_diff(previous.bytes) >= needed).then(|| {
            let seconds = self.took.as_secs_f64() - previous.took.as_secs_f64();
            (seconds / (self.bytes as f64 - previous.bytes as f64)).max(0.0)
        })
    }
}

/// The bandwidth of the log's disk, as its latest syncs show it.
#[derive(Clone, Debug)]
pub struct Bandwidth {
    last: Option<LogSync>,
    /// The latest slopes in seconds per byte, oldest first.
    slopes: VecDeque<f64>,
    /// The slope of the last sync, or 0 if it gave none.
    latest_slope: f64,
}

impl Default for Bandwidth {
    fn default() -> Self {
        Self {
            last: None,
            slopes: VecDeque::from([FIRST_SLOPE]),
            latest_slope: 0.0,
        }
    }
}

impl Bandwidth {
    pub fn record(&mut self, sync: LogSync) {
        let previous = self.last.replace(sync);
        let slope = previous.and_then(|previous| sync.slope_since(previous));
        self.latest_slope = slope.unwrap_or(0.0).min(sync.seconds_per_byte());
        if let Some(slope) = slope {
            if self.slopes.len() == MAX_SLOPES {
                self.slopes.pop_front();
            }
            self.slopes.push_back(slope);
        }
    }

    /// Returns the wait to report for `bytes`. A disk that has just been throttled needs many seconds for
    /// the syncs that prove it, and must not be sent ever more meanwhile.
    pub fn wait_for(&self, bytes: u64) -> Duration {
        let suspected = Duration::from_secs_f64(self.latest_slope * bytes as f64);
        self.time_for(bytes).max(suspected.min(MAX_SUSPECTED))
    }

    /// Returns the time that the disk needs for `bytes`, apart from its latency.
    fn time_for(&self, bytes: u64) -> Duration {
        let mut slopes = Vec::from(self.slopes.clone());
        slopes.sort_by(f64::total_cmp);
        let quartile = slopes[(slopes.len() - 1) / 4];
        // The disk is at least as fast as its last sync, whatever older slopes say.
        let proven = self.last.map_or(quartile, LogSync::seconds_per_byte);
        Duration::from_secs_f64(quartile.min(proven) * bytes as f64)
    }
}

#[cfg(test)]
mod tests;
