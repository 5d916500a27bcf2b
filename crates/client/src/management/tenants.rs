//! The revocation and erasure of tenants.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use fanfare_rpc::tenants::TenantErasure;
use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::revocations::{Lifted, Revocations};
use super::{Management, Request};

impl Management {
    /// Invalidates all tokens issued so far that have a grant below a tenant such as `t.acme`, which
    /// a quota must declare. Its topics are removed from all push devices.
    pub fn revoke_tenant(&self, tenant: impl Display) -> Request<RevokedTenant> {
        self.post("revoke", &json!({ "tenant": tenant.to_string() }))
    }

    /// Like [`revoke_tenant`](Self::revoke_tenant), but refuses tokens without `iat` only for
    /// `duration`, which must be at least ten seconds.
    pub fn revoke_tenant_for(
        &self,
        tenant: impl Display,
        duration: Duration,
    ) -> Request<RevokedTenant> {
        let (tenant, duration) = (tenant.to_string(), format!("{}ms", duration.as_millis()));
        self.post("revoke", &json!({ "tenant": tenant, "duration": duration }))
    }

    /// Makes the revoked tokens of a tenant valid again. It is not an error if it has none.
    pub fn lift_tenant_revocation(&self, tenant: impl Display) -> Request<Lifted> {
        self.request(Method::DELETE, "revocations")
            .with("tenant", tenant)
    }

    /// Revokes a tenant, and deletes its topics and presence events. Repeat it until the result is
    /// `done`. The node works for up to 25 s, which are added to the client's timeout.
    pub fn erase_tenant(&self, tenant: impl Display) -> Request<Erased> {
        let patient = Self(Arc::new(self.0.with_extra_time(TenantErasure::MAX_TIME)));
        patient.post("erase", &json!({ "tenant": tenant.to_string() }))
    }
}

impl Request<Revocations> {
    /// Lists only the revocation of this tenant.
    pub fn tenant(self, tenant: impl Display) -> Self {
        self.with("tenant", tenant)
    }
}

/// The confirmation that a tenant is revoked.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct RevokedTenant {
    pub tenant: String,
    /// Tokens issued up to this time, in milliseconds since the Unix epoch, are invalid.
    pub revoked_ms: u64,
    /// When tokens without `iat` are accepted again, if the request had a duration.
    pub ends_ms: Option<u64>,
}

/// The result of one request to erase a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Erased {
    pub tenant: String,
    /// The durable topics that this request has deleted, without those of presence events.
    pub deleted: u64,
    /// If this is false, the request must be repeated.
    pub done: bool,
    /// Why it is not done, or else that a room still has members.
    pub detail: Option<String>,
}
