//! The admin client's methods for quotas and usage.

pub use fanfare_rpc::quotas::{QuotaChange, UsagePage, UsageQuery, UsageRow};
pub use fanfare_types::quota::{
    BadLimit, BadTenantPattern, Quota, QuotaLimit, QuotaLimits, Resource, TenantPattern,
};

use super::{Admin, explain_older_node};
use crate::server_error::AdminError;

impl Admin {
    /// Sets the limits of a pattern within 2 s, and returns its quota. It needs feature level 11.
    pub async fn put_quota(&self, change: &QuotaChange) -> Result<Quota, AdminError> {
        let call = self.call_with_retries(async |client| client.put_quota(change.clone()).await);
        call.await.map_err(explain_older_node)
    }

    /// Returns all quotas. Of two that overlap, the less specific one comes first.
    pub async fn quotas(&self) -> Result<Vec<Quota>, AdminError> {
        let call = self.call_with_retries(async |client| client.quotas().await);
        call.await.map_err(explain_older_node)
    }

    /// Deletes the quota of a pattern. Returns false if it had none.
    pub async fn delete_quota(&self, pattern: &TenantPattern) -> Result<bool, AdminError> {
        let call =
            self.call_with_retries(async |client| client.delete_quota(pattern.clone()).await);
        call.await.map_err(explain_older_node)
    }

    /// Measures a page of tenants, whether or not they have quotas.
    pub async fn usage(&self, query: &UsageQuery) -> Result<UsagePage, AdminError> {
        let call = self.call_with_retries(async |client| client.usage(query.clone()).await);
        call.await.map_err(explain_older_node)
    }
}
