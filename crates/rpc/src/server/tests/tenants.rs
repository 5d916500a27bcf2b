//! Tests for revoking and erasing a tenant, against a scripted cluster.

use super::*;
use crate::keys::Revocation;
use crate::tenants::{Erasure, TenantAdmin, TenantErasure, TenantRevocation};

impl TenantAdmin for Arc<Script> {
    fn revoke_tenant(&self, _caller: Caller, request: TenantRevocation) -> Reply<Revocation> {
        let ends_ms = request.duration.map(|time| time.as_secs() * 1_000);
        let revocation = Revocation::new(request.caller_ms.unwrap_or(0), ends_ms);
        std::future::ready(Ok(revocation)).boxed()
    }

    fn finish_deletion(&self, _caller: Caller, _pattern: TopicPattern) -> Reply<Vec<String>> {
        std::future::ready(Ok(Vec::new())).boxed()
    }

    fn erase_tenant(&self, _caller: Caller, request: TenantErasure) -> Reply<Erasure> {
        async move {
            tokio::time::sleep(TenantErasure::MAX_TIME).await;
            Ok(Erasure::new(7, false, Some(request.tenant.to_string())))
        }
        .boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_tenant_is_revoked_and_its_erasure_may_take_longer_than_other_calls() {
    let public = public().await;
    let client = public.client();
    let mut request = TenantRevocation::new("t.acme".parse().unwrap());
    (request.duration, request.caller_ms) = (Some(Duration::from_secs(10)), Some(5));
    let revoked = client.revoke_tenant(request.clone()).await;
    assert_eq!(revoked, Ok(Revocation::new(5, Some(10_000))));
    let erased = client
        .erase_tenant(TenantErasure::new(request.tenant))
        .await;
    assert_eq!(
        erased,
        Ok(Erasure::new(7, false, Some("t.acme".to_owned())))
    );
}
