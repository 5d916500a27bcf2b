//! Rate limits with bursts, using the generic cell rate algorithm (GCRA).

use std::collections::BTreeMap;
use std::time::Duration;

/// A rate with a burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    pub per_second: u32,
    /// The amount that may be taken at once after an idle period.
    pub burst: u32,
}

impl Rate {
    /// Returns a rate whose burst is twice `per_second`, or `None` for 0, which means no limit.
    pub fn of(per_second: u32) -> Option<Self> {
        let burst = per_second.saturating_mul(2);
        (per_second > 0).then_some(Self { per_second, burst })
    }

    /// Returns the time in which `count` units are replenished.
    fn time_for(self, count: u32) -> Duration {
        let nanos = u64::from(count) * 1_000_000_000 / u64::from(self.per_second.max(1));
        Duration::from_nanos(nanos)
    }

    /// Takes `count` units, or returns how long to wait. `spent` is the time at which the bucket
    /// will be full again.
    ///
    /// An amount larger than the burst is allowed when the bucket is full, and delays later
    /// requests.
    pub fn take(self, spent: &mut Duration, now: Duration, count: u32) -> Result<(), Duration> {
        let burst = self.time_for(self.burst.max(1));
        let (since, cost) = ((*spent).max(now), self.time_for(count));
        let over = since + cost.min(burst);
        if over > now + burst {
            return Err(over - burst - now);
        }
        *spent = since + cost;
        Ok(())
    }
}

/// One bucket per key, stored as the time at which it will be full again.
#[derive(Debug)]
pub(crate) struct Buckets<K> {
    rows: BTreeMap<K, Duration>,
    /// The bucket that all keys share that found the table full.
    overflow: Duration,
    swept: Duration,
}

impl<K> Default for Buckets<K> {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            overflow: Duration::ZERO,
            swept: Duration::ZERO,
        }
    }
}

impl<K: Ord + Clone> Buckets<K> {
    /// The maximum number of keys with their own bucket.
    const MAX_KEYS: usize = 100_000;
    /// The minimum interval between sweeps of a full table.
    const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

    /// Refunds units that were taken for a request that was then refused.
    pub(crate) fn refund(&mut self, rate: Rate, key: &K, count: u32) {
        let spent = self.rows.get_mut(key).unwrap_or(&mut self.overflow);
        *spent = spent.saturating_sub(rate.time_for(count));
    }

    /// Takes `count` units for a key, or returns how long to wait.
    pub(crate) fn take(
        &mut self,
        now: Duration,
        rate: Rate,
        key: &K,
        count: u32,
    ) -> Result<(), Duration> {
        if let Some(spent) = self.rows.get_mut(key) {
            return rate.take(spent, now, count);
        }
        if self.rows.len() >= Self::MAX_KEYS && now >= self.swept + Self::SWEEP_INTERVAL {
            self.rows.retain(|_, spent| *spent > now);
            self.swept = now;
        }
        let spent = match self.rows.len() < Self::MAX_KEYS {
            true => self.rows.entry(key.clone()).or_default(),
            false => &mut self.overflow,
        };
        rate.take(spent, now, count)
    }
}

#[cfg(test)]
mod tests;
