//! Lock-free counters, gauges and histograms for metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A value that only increases.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Creates a counter that starts at 0.
    #[must_use]
    pub const fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    /// Adds 1.
    pub fn inc(&self) {
        self.add(1);
    }

    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A value that can increase and decrease.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Adds 1.
    pub fn inc(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Subtracts 1, saturating at 0.
    pub fn dec(&self) {
        let less = |n: u64| Some(n.saturating_sub(1));
        // The closure always returns `Some`, so the update cannot fail.
        self.0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, less)
            .ok();
    }

    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Subtracts `n`, which must have been added earlier: this does not saturate.
    pub fn sub(&self, n: u64) {
        self.0.fetch_sub(n, Ordering::Relaxed);
    }

    /// Sets the value to `n`.
    pub fn set(&self, n: u64) {
        self.0.store(n, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A histogram of durations with fixed buckets. Recording a sample costs a short binary search and
/// two atomic additions.
#[derive(Debug, Default)]
pub struct Histogram {
    counts: [Counter; Self::BUCKET_BOUNDS.len() + 1],
    micros: Counter,
}

/// The values of a [`Histogram`] at one point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistogramSnapshot {
    /// The number of samples in each bucket, not cumulative. The indexes match
    /// [`Histogram::BUCKET_BOUNDS`], and the last element counts the samples above the highest bound.
    pub counts: [u64; Histogram::BUCKET_BOUNDS.len() + 1],
    /// The sum of all samples.
    pub sum: Duration,
}

impl Histogram {
    /// The inclusive upper bounds of the buckets.
    pub const BUCKET_BOUNDS: [Duration; 17] = [
        Duration::from_micros(100),
        Duration::from_micros(250),
        Duration::from_micros(500),
        Duration::from_millis(1),
        Duration::from_micros(2_500),
        Duration::from_millis(5),
        Duration::from_millis(10),
        Duration::from_millis(25),
        Duration::from_millis(50),
        Duration::from_millis(100),
        Duration::from_millis(250),
        Duration::from_millis(500),
        Duration::from_secs(1),
        Duration::from_millis(2_500),
        Duration::from_secs(5),
        Duration::from_secs(10),
        Duration::from_secs(60),
    ];

    /// Records one sample.
    pub fn add(&self, took: Duration) {
        self.counts[Self::BUCKET_BOUNDS.partition_point(|end| *end < took)].inc();
        self.micros
            .add(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
    }

    /// Returns the current values.
    pub fn get(&self) -> HistogramSnapshot {
        HistogramSnapshot {
            counts: std::array::from_fn(|step| self.counts[step].get()),
            sum: Duration::from_micros(self.micros.get()),
        }
    }
}

#[cfg(test)]
mod tests;
