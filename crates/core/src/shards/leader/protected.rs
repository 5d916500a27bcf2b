//! A leader's estimate of the bytes that no trim can free: rows, values, and what `retain_last` keeps.
//!
//! A count of the files takes time and misses the write buffer. So the estimate is the last count,
//! plus what has been admitted since. Newer messages can replace protected ones and make the
//! estimate too high, so only a count can say that the pool is full.

use std::collections::VecDeque;

use crate::budget::disk::Contents;
use crate::fair::{Crowded, Fill, Pool, Reserve, Tenants, Usage};
use crate::name::TopicName;

/// A topic is sampled whenever 1/N of the share has been admitted.
const SAMPLE_DIVISOR: u64 = 1_024;
/// These samples cover more than the share and its reserve.
const MAX_SAMPLES: usize = 2_048;
/// Within 1/N of the share below the limit, a count corrects the estimate before it can refuse.
const NEAR_DIVISOR: u64 = 8;
/// Near the limit, a count is due whenever 1/N of the share has been admitted since the last count.
const RECOUNT_DIVISOR: u64 = 32;

/// A topic that stands for the bytes that were admitted since the previous sample.
#[derive(Debug)]
struct Sample {
    topic: TopicName,
    bytes: u64,
    /// The value of [`Protected::admitted`] when the sample was taken.
    at: u64,
}

/// The pool of a shard's protected bytes. Its limit is the shard's share of `history.disk`.
#[derive(Debug)]
pub struct Protected {
    fill: Fill,
    reserve: Reserve,
    /// The result of the last count, and who held what.
    counted_bytes: u64,
    counted: Vec<(String, u64)>,
    samples: VecDeque<Sample>,
    admitted: u64,
    /// The values of `admitted` at the last sample, and when the last count began.
    sampled_at: u64,
    counted_at: u64,
}

impl Default for Protected {
    fn default() -> Self {
        let (used, limit) = (0, u64::MAX);
        Self {
            fill: Fill { used, limit },
            reserve: Reserve::default(),
            counted_bytes: 0,
            counted: Vec::new(),
            samples: VecDeque::new(),
            admitted: 0,
            sampled_at: 0,
            counted_at: 0,
        }
    }
}

impl Protected {
    /// Returns all bytes that this leader has admitted.
    pub fn admitted(&self) -> u64 {
        self.admitted
    }

    /// Limits the estimate to what the files and the write buffer hold altogether.
    pub fn cap(&mut self, stored: u64) {
        self.fill.used = self.fill.used.min(stored);
    }

    /// Returns true if the files should be counted, even if they are within their share.
    pub fn wants_count(&self) -> bool {
        let Fill { used, limit } = self.fill;
        let has_grown = self.admitted - self.counted_at > limit / RECOUNT_DIVISOR;
        self.fill.is_at_limit() || (has_grown && used >= limit - limit / NEAR_DIVISOR)
    }

    /// Returns true if drafts may be refused on the estimate alone, so that a count must not wait.
    pub fn awaits_count(&self) -> bool {
        let has_grown = self.admitted - self.counted_at > self.fill.limit / NEAR_DIVISOR;
        has_grown && self.fill.is_at_limit() && !self.is_counted_full()
    }

    pub(super) fn is_counted_full(&self) -> bool {
        self.counted_bytes >= self.fill.limit
    }

    /// Takes the result of a count. `admitted` is the value of [`Self::admitted`] before its checkpoint.
    pub fn record_count(&mut self, contents: &Contents, admitted: u64) {
        self.fill.used = contents.protected + self.admitted.saturating_sub(admitted);
        self.counted_bytes = contents.protected;
        self.counted.clone_from(&contents.holders);
        self.counted_at = admitted.min(self.admitted);
        self.samples.retain(|sample| sample.at > admitted);
        self.invalidate();
    }

    pub(super) fn share(&self) -> u64 {
        self.fill.limit
    }

    pub(super) fn set_share(&mut self, share: u64) {
        self.fill.limit = share;
    }

    pub(super) fn invalidate(&mut self) {
        self.reserve.invalidate();
    }

    pub(super) fn admit(
        &mut self,
        topic: &TopicName,
        bytes: u64,
        tenants: &Tenants,
    ) -> Result<(), Crowded> {
        self.refresh(tenants);
        self.reserve.admit(topic.as_str(), bytes, self.fill)?;
        self.fill.used += bytes;
        self.admitted += bytes;
        let unsampled = self.admitted - self.sampled_at;
        if unsampled > self.fill.limit / SAMPLE_DIVISOR {
            if self.samples.len() == MAX_SAMPLES {
                self.samples.pop_front();
            }
            self.sampled_at = self.admitted;
            self.samples.push_back(Sample {
                topic: topic.clone(),
                bytes: unsampled,
                at: self.admitted,
            });
        }
        Ok(())
    }

    pub(super) fn usage(&mut self, tenants: &Tenants) -> Usage {
        self.refresh(tenants);
        self.reserve.usage(Pool::Protected, self.fill)
    }

    fn refresh(&mut self, tenants: &Tenants) {
        let counted = self
            .counted
            .iter()
            .map(|(name, bytes)| (name.as_str(), *bytes));
        let sampled = self
            .samples
            .iter()
            .map(|one| (one.topic.as_str(), one.bytes));
        self.reserve
            .refresh(self.fill, tenants, || counted.chain(sampled));
    }
}
