//! Limits how many messages each tenant may publish through this node, by its quota `rate`.
//!
//! This is checked before a message leaves the node that has received it, so a tenant above its rate
//! costs no leader, link or log anything.

use std::collections::HashMap;
use std::time::Duration;

use fanfare_core::leader::accounting::refusals::too_fast;
use fanfare_core::quota::{Resource, Tenant};
use fanfare_core::receipt::Refusal;
use parking_lot::Mutex;

use super::buckets::Rate;

/// A message counts once for each started unit of its payload.
const UNIT_BYTES: usize = 4 << 10;
/// The maximum number of tenants that are tracked. Further ones are not limited, because sharing a
/// bucket would refuse them below their quotas.
const MAX_TENANTS: usize = 100_000;
/// A full bucket needs no entry, and most are full again within milliseconds. Those are dropped
/// whenever the table has doubled from at least this size, or at this interval if it is full.
const MIN_SWEEP: usize = 1_024;
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The publish rates of all tenants.
#[derive(Debug, Default)]
pub(crate) struct TenantRates(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    buckets: HashMap<Box<str>, Bucket>,
    /// The size after the last sweep, and its time.
    kept: usize,
    swept_at: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// A bucket of another rate is ignored, so that a raised quota applies at once.
    rate: Rate,
    /// When it will be full again.
    spent: Duration,
}

impl TenantRates {
    /// Counts a message, or refuses it with `rate_limited`.
    ///
    /// `next_limit` is asked only if the tenant has room, and the message counts only if that admits it
    /// too. So a tenant cannot use up the limit of an API key that publishes for all, nor a limited
    /// user the rate of its tenant.
    pub(crate) fn admit(
        &self,
        now: Duration,
        tenant: Option<Tenant<'_>>,
        payload_bytes: usize,
        next_limit: impl FnOnce() -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let max = tenant.and_then(|tenant| tenant.limits.max(Resource::Rate));
        let rate = max.and_then(|max| Rate::of(u32::try_from(max).unwrap_or(u32::MAX)));
        let Some((Tenant { name, .. }, rate)) = tenant.zip(rate) else {
            return next_limit();
        };
        let count = u32::try_from(payload_bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
        let mut table = self.0.lock();
        let known = table.buckets.get(name).filter(|bucket| bucket.rate == rate);
        let mut spent = known.map_or(Duration::ZERO, |bucket| bucket.spent);
        if let Err(wait) = rate.take(&mut spent, now, count.max(1)) {
            drop(table);
            return Err(too_fast(name, rate.per_second.into(), wait));
        }
        next_limit()?;
        table.store(now, name, Bucket { rate, spent });
        Ok(())
    }
}

impl Table {
    fn store(&mut self, now: Duration, name: &str, bucket: Bucket) {
        if let Some(known) = self.buckets.get_mut(name) {
            *known = bucket;
            return;
        }
        let len = self.buckets.len();
        let is_due = len >= MAX_TENANTS && now >= self.swept_at + SWEEP_INTERVAL;
        if is_due || len >= 2 * self.kept.max(MIN_SWEEP) {
            self.buckets.retain(|_, bucket| bucket.spent > now);
            (self.kept, self.swept_at) = (self.buckets.len(), now);
        }
        if self.buckets.len() < MAX_TENANTS {
            self.buckets.insert(name.into(), bucket);
        }
    }
}

#[cfg(test)]
mod tests;
