//! The admin service that revokes and erases tenants. Both continue if the caller leaves, so that
//! no tenant is left half removed for that reason.

use fanfare_rpc::keys::Revocation;
use fanfare_rpc::public::{Caller, Reply};
use fanfare_rpc::tenants::{Erasure, TenantAdmin, TenantErasure, TenantRevocation};

use super::Admin;

impl TenantAdmin for Admin {
    fn revoke_tenant(&self, caller: Caller, request: TenantRevocation) -> Reply<Revocation> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            admin.edge.revoke_tenant(&operator, request).await
        })
    }

    fn erase_tenant(&self, caller: Caller, request: TenantErasure) -> Reply<Erasure> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            admin.edge.erase_tenant(&operator, request).await
        })
    }
}
