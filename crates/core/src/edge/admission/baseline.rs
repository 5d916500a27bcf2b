//! Finds the time that a commit takes without a queue, which distant replicas and slow disks raise.
//!
//! The fastest response is forgotten only while the window is not full. Otherwise a lasting overload
//! would pass for a slow disk, and the target would keep rising.

use std::time::Duration;

/// The fastest response is remembered for one or two spans of this many periods, so that the
/// baseline follows a disk that has become slower.
const PERIODS_PER_SPAN: u32 = 5;
/// Under load, a message waits for up to three commits before its own.
const COMMITS_PER_RESPONSE: u32 = 4;
/// The baseline raises the target by at most this factor. A response has to arrive well within a
/// period of ten targets, after which its place may no longer count.
const MAX_TARGETS: u32 = 7;

#[derive(Debug, Default)]
pub(super) struct Baseline {
    /// The fastest responses of the current span and of the previous one.
    fastest: [Option<Duration>; 2],
    periods: u32,
    pub(super) was_full: bool,
}

impl Baseline {
    pub(super) fn on_response(&mut self, took: Duration) {
        self.fastest[0] = Some(self.fastest[0].map_or(took, |known| known.min(took)));
    }

    pub(super) fn on_period(&mut self) {
        self.periods += u32::from(!std::mem::take(&mut self.was_full));
        if self.periods == PERIODS_PER_SPAN {
            (self.fastest, self.periods) = ([None, self.fastest[0]], 0);
        }
    }

    /// Returns the window's target. It exceeds `usual` once the baseline is over half of `usual`.
    pub(super) fn target(&self, usual: Duration) -> Duration {
        let fastest = self.fastest.into_iter().flatten().min().unwrap_or_default();
        let needed = (fastest * COMMITS_PER_RESPONSE).saturating_sub(usual);
        needed.clamp(usual, usual * MAX_TARGETS)
    }
}
