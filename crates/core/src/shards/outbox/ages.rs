//! How long the oldest entry of the queue has waited. The tables have no timestamps, so this counts
//! from when the relay first saw the entry, and is a lower bound.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

const MAX_SAMPLES: usize = 128;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub(super) struct Ages {
    first: i64,
    /// The number of the last entry at various times, if that has not been passed. Oldest first.
    samples: VecDeque<(i64, Duration)>,
}

impl Ages {
    /// Records the numbers of the queue's first and last entry, or `None` if it is empty.
    pub(super) fn observe(&mut self, now: Duration, queue: Option<RangeInclusive<i64>>) {
        let Some((first, last)) = queue.map(RangeInclusive::into_inner) else {
            self.samples.clear();
            return;
        };
        // A restored database gives out old numbers to new rows.
        let is_restarted = first < self.first;
        self.first = first;
        self.samples
            .retain(|(seq, _)| *seq >= first && !is_restarted);
        let newest = self.samples.back();
        if newest.is_some_and(|(seq, at)| last <= *seq || now < *at + SAMPLE_INTERVAL) {
            return;
        }
        if self.samples.len() == MAX_SAMPLES {
            self.samples = self.samples.iter().copied().step_by(2).collect();
        }
        self.samples.push_back((last, now));
    }

    /// Returns since when the first entry is known to wait.
    pub(super) fn since(&self) -> Option<Duration> {
        self.samples.front().map(|(_, at)| *at)
    }
}
