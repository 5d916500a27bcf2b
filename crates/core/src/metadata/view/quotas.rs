//! Changes to the quotas in the view.

use std::sync::Arc;

use super::{Refusal, View};
use crate::quota::{BadQuota, Quota, TenantPattern};

impl View {
    /// Sets the limits of a pattern. Repeating the command changes nothing.
    pub(super) fn put_quota(&mut self, quota: &Quota, merge: bool) -> Result<u64, Refusal> {
        let (old, mut new) = (self.quotas.get(&quota.pattern), quota.clone());
        if let Some(old) = old.filter(|_| merge) {
            new.limits = new.limits.with(&old);
        }
        if old == Some(new.limits) {
            return Ok(self.version);
        }
        match Arc::make_mut(&mut self.quotas).put(new) {
            Ok(()) => Ok(self.changed()),
            Err(BadQuota::Limit(_)) => Err(Refusal::BadQuota),
            Err(BadQuota::Nested(other)) => Err(Refusal::NestedQuota { other }),
            Err(BadQuota::Full) => Err(Refusal::QuotasFull),
        }
    }

    pub(super) fn delete_quota(&mut self, pattern: &TenantPattern) -> Result<u64, Refusal> {
        self.quotas.get(pattern).ok_or(Refusal::NoSuchQuota)?;
        Arc::make_mut(&mut self.quotas).remove(pattern);
        Ok(self.changed())
    }
}

#[cfg(test)]
mod tests;
