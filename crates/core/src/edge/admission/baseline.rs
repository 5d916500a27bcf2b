//! Finds the time that a commit takes without a queue, which distant replicas and slow disks raise.
//!
//! The baseline is the fastest recent response. That response ages only while the window is not full.
//! Otherwise a lasting overload would be mistaken for a slow disk, and the target would keep rising.

use std::time::Duration;

/// The number of periods in a *span*. The fastest response is forgotten after one or two spans, so that
/// the baseline rises when a disk becomes slower.
const PERIODS_PER_SPAN: u32 = 5;
/// The number of commits that a response may take. Under load, a message waits for up to three other
/// commits before its own commit.
const COMMITS_PER_RESPONSE: u32 = 4;
/// The baseline raises the target by at most this factor. A response has to arrive well within one
/// period (ten targets), because the window may stop counting the call after a period.
const MAX_TARGETS: u32 = 7;

#[derive(Debug, Default)]
pub(super) struct Baseline {
    /// The shortest response times in the current and in the previous span of [`PERIODS_PER_SPAN`]
    /// periods.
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

    /// Returns the window's target, given the node's `usual` target. The result exceeds `usual` once
    /// the baseline is over half of `usual`.
    pub(super) fn target(&self, usual: Duration) -> Duration {
        let fastest = self.fastest.into_iter().flatten().min().unwrap_or_default();
        let needed = (fastest * COMMITS_PER_RESPONSE).saturating_sub(usual);
        needed.clamp(usual, usual * MAX_TARGETS)
    }
}
