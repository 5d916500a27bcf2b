//! Measures publish rates over about the last minute, so that operators can find the busiest
//! publishers.

use std::time::Duration;

/// The traffic in a period that ends now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pace {
    pub messages: u64,
    pub bytes: u64,
    pub over: Duration,
}

impl Pace {
    /// Returns the messages and bytes per second.
    pub fn per_second(&self) -> (f64, f64) {
        let seconds = self.over.as_secs_f64().max(1.0);
        (self.messages as f64 / seconds, self.bytes as f64 / seconds)
    }

    /// Adds two measurements. Both end now, so the result covers the longer period.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            messages: self.messages.saturating_add(other.messages),
            bytes: self.bytes.saturating_add(other.bytes),
            over: self.over.max(other.over),
        }
    }
}

/// The number of past time buckets that are kept in addition to the current one.
const PAST_BUCKETS: u64 = 6;
const BUCKET_LENGTH: Duration = Duration::from_secs(10);

/// Counts messages in a sliding window of about a minute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recent {
    /// Messages and bytes per bucket. The current bucket is at `bucket % (PAST_BUCKETS + 1)`.
    buckets: [(u64, u64); PAST_BUCKETS as usize + 1],
    bucket: u64,
    /// When the first counted message arrived, or `None` if the window is empty.
    since: Option<Duration>,
}

impl Recent {
    /// Records one message.
    pub fn note(&mut self, now: Duration, bytes: u64) {
        self.advance_to(now);
        self.since.get_or_insert(now);
        let (messages, sum) = &mut self.buckets[slot(self.bucket)];
        *messages += 1;
        *sum = sum.saturating_add(bytes);
    }

    /// Returns the traffic in the window.
    pub fn pace(&mut self, now: Duration) -> Pace {
        self.advance_to(now);
        let Some(since) = self.since else {
            return Pace::default();
        };
        let begin = BUCKET_LENGTH.saturating_mul(
            u32::try_from(self.bucket.saturating_sub(PAST_BUCKETS)).unwrap_or(u32::MAX),
        );
        let sum = |sum: u64, more: u64| sum.saturating_add(more);
        Pace {
            messages: self.buckets.iter().map(|bucket| bucket.0).fold(0, sum),
            bytes: self.buckets.iter().map(|bucket| bucket.1).fold(0, sum),
            over: now.saturating_sub(since.max(begin)),
        }
    }

    /// Returns true if the window is empty.
    pub fn is_quiet(&mut self, now: Duration) -> bool {
        self.advance_to(now);
        self.since.is_none()
    }

    fn advance_to(&mut self, now: Duration) {
        let bucket = now.as_secs() / BUCKET_LENGTH.as_secs();
        // Clearing each bucket once is enough, however long the idle time was.
        for past in (self.bucket + 1..=bucket).take(PAST_BUCKETS as usize + 1) {
            self.buckets[slot(past)] = (0, 0);
        }
        self.bucket = self.bucket.max(bucket);
        if self.buckets.iter().all(|bucket| bucket.0 == 0) {
            self.since = None;
        }
    }
}

fn slot(bucket: u64) -> usize {
    usize::try_from(bucket % (PAST_BUCKETS + 1)).unwrap_or(0)
}

#[cfg(test)]
mod tests;
