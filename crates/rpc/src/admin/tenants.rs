//! The part of `fanfare.v1.ClusterAdmin` that revokes and erases tenants.

use std::time::Duration;

use fanfare_types::name::TopicPattern;
use fanfare_types::quota::TenantName;

use crate::caller::{Caller, Reply};
use crate::convert::wire::{Millis, wire};
use crate::keys::Revocation;
use crate::pb::v1 as pb;

/// Revokes and erases tenants. The implementation must check that the caller has the `admin` grant,
/// and that a quota declares the tenant.
pub trait TenantAdmin: Send + Sync + 'static {
    /// Revokes all tokens issued so far that have a grant below a tenant, and removes its topics
    /// from all devices.
    fn revoke_tenant(&self, caller: Caller, request: TenantRevocation) -> Reply<Revocation>;

    /// Revokes a tenant, and deletes its topics and presence events.
    fn erase_tenant(&self, caller: Caller, request: TenantErasure) -> Reply<Erasure>;

    /// Deletes the forgotten topics of a pattern, which need not be a tenant's, and empties all caches.
    /// Returns the names of the nodes that did not respond.
    fn finish_deletion(&self, caller: Caller, pattern: TopicPattern) -> Reply<Vec<String>>;
}

/// A request to revoke the tokens of a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TenantRevocation {
    pub tenant: TenantName,
    /// For how long tokens without an issue time are refused, if that is limited.
    pub duration: Option<Duration>,
    /// The caller's time, which dates the revocation if the node's clock is wrong.
    pub caller_ms: Option<u64>,
}

impl TenantRevocation {
    /// Creates a request without a duration.
    pub fn new(tenant: TenantName) -> Self {
        Self {
            tenant,
            duration: None,
            caller_ms: None,
        }
    }
}

/// A request to erase a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TenantErasure {
    pub tenant: TenantName,
    /// As in [`TenantRevocation::caller_ms`].
    pub caller_ms: Option<u64>,
}

impl TenantErasure {
    /// How long a node works on one request.
    pub const MAX_TIME: Duration = Duration::from_secs(25);

    /// Creates a request without the caller's time.
    pub fn new(tenant: TenantName) -> Self {
        let caller_ms = None;
        Self { tenant, caller_ms }
    }
}

/// The result of one request to erase a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erasure {
    /// The durable topics that this request has deleted, without those of presence events.
    pub deleted: u64,
    /// If this is false, the request must be repeated.
    pub done: bool,
    /// Why it is not done, or else that a room still has members.
    pub detail: Option<String>,
}

impl Erasure {
    /// Creates a result from its members.
    pub fn new(deleted: u64, done: bool, detail: Option<String>) -> Self {
        Self {
            deleted,
            done,
            detail,
        }
    }
}

wire! {
    TenantRevocation as { tenant, duration: duration_ms, caller_ms } = pb::RevokeTenantRequest {
        tenant, duration_ms in Millis, caller_ms
    }
    Revocation = pb::RevokeTenantResponse { revoked_ms, ends_ms }
    TenantErasure = pb::EraseTenantRequest { tenant, caller_ms }
    TopicPattern as pattern = pb::FinishDeletionRequest { pattern }
    Vec<String> as unresponsive = pb::FinishDeletionResponse { unresponsive }
    Erasure = pb::EraseTenantResponse { deleted, done, detail }
}
