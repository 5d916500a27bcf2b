//! `fanfare.v1.QuotaAdmin`, which manages quotas and measures what tenants use.

#[cfg(feature = "node")]
use fanfare_core::measurement::{Measured, MeasuredTenant, Scope};
use fanfare_types::name::TopicName;
#[cfg(feature = "node")]
use fanfare_types::quota::QuotaTable;
use fanfare_types::quota::{Quota, QuotaLimits, TenantPattern};

use crate::caller::{Caller, Reply};
use crate::convert::wire::wire;
use crate::pb::v1 as pb;

/// Manages quotas. The implementation must check that the caller has the `admin` grant.
pub trait QuotaAdmin: Send + Sync + 'static {
    /// Sets the limits of a pattern, and returns its quota.
    fn put_quota(&self, caller: Caller, change: QuotaChange) -> Reply<Quota>;

    /// Returns all quotas. Of two that overlap, the less specific one comes first.
    fn quotas(&self, caller: Caller) -> Reply<Vec<Quota>>;

    /// Deletes the quota of a pattern. Returns false if it had none.
    fn delete_quota(&self, caller: Caller, pattern: TenantPattern) -> Reply<bool>;

    /// Measures a page of tenants.
    fn usage(&self, caller: Caller, query: UsageQuery) -> Reply<UsagePage>;
}

/// New limits for a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuotaChange {
    pub pattern: TenantPattern,
    pub limits: QuotaLimits,
    /// Whether the pattern keeps the limits that are `None` here.
    pub merge: bool,
}

impl QuotaChange {
    /// Creates a change that replaces all limits of the pattern.
    pub fn new(pattern: TenantPattern, limits: QuotaLimits) -> Self {
        Self {
            pattern,
            limits,
            merge: false,
        }
    }
}

/// Selects a page of tenants.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageQuery {
    pub pattern: TenantPattern,
    /// The last tenant of the previous page.
    pub after: Option<TopicName>,
    /// The maximum number of tenants. 0 means [`Self::DEFAULT_LIMIT`].
    pub limit: u32,
}

impl UsageQuery {
    pub const DEFAULT_LIMIT: u32 = 100;
    pub const MAX_LIMIT: u32 = 1_000;

    /// Creates a query for the first page.
    pub fn new(pattern: TenantPattern) -> Self {
        Self {
            pattern,
            after: None,
            limit: 0,
        }
    }
}

#[cfg(feature = "node")]
impl From<UsageQuery> for Scope {
    fn from(query: UsageQuery) -> Self {
        Self {
            pattern: query.pattern,
            after: query.after,
            limit: match query.limit {
                0 => UsageQuery::DEFAULT_LIMIT,
                limit => limit.min(UsageQuery::MAX_LIMIT),
            },
            exact: true,
        }
    }
}

/// Some tenants that have topics, sorted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsagePage {
    pub usage: Vec<UsageRow>,
    /// Whether another page follows. This one may still be shorter than the limit.
    pub more: bool,
    /// Whether a row is partial, or tenants may be missing.
    pub partial: bool,
}

/// The sums over a tenant's durable topics, apart from those that are due to be forgotten.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageRow {
    pub tenant: TopicName,
    /// The retained bytes.
    pub bytes: u64,
    pub topics: u64,
    /// The messages that these topics have received, retained or not.
    pub published: u64,
    /// The limits in force, if a quota declares the tenant. None of them is `off`.
    pub quota: Option<QuotaLimits>,
    /// Whether the sums lack a shard, or took too long.
    pub partial: bool,
}

#[cfg(feature = "node")]
impl UsagePage {
    /// Adds the limits in force to a measurement.
    pub fn of_measured(measured: Measured, quotas: &QuotaTable) -> Self {
        let describe = |tenant: MeasuredTenant| UsageRow {
            quota: quotas.limits_of(&tenant.name),
            tenant: tenant.name,
            bytes: tenant.usage.bytes,
            topics: tenant.usage.topics,
            published: tenant.usage.published,
            partial: tenant.partial,
        };
        Self {
            usage: measured.tenants.into_iter().map(describe).collect(),
            more: measured.more,
            partial: measured.partial,
        }
    }
}

wire! {
    QuotaChange = pb::PutQuotaRequest { pattern, limits, merge }
    Vec<Quota> as quotas = pb::ListQuotasResponse { quotas }
    TenantPattern as pattern = pb::DeleteQuotaRequest { pattern }
    bool as deleted = pb::DeleteQuotaResponse { deleted }
    UsageQuery = pb::GetUsageRequest { pattern, after, limit }
    UsagePage = pb::GetUsageResponse { usage, more, partial }
    UsageRow = pb::TenantUsage { tenant, bytes, topics, published, quota, partial }
}
