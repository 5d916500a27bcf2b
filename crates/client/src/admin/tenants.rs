//! The admin client's methods for revoking and erasing tenants.

use fanfare_rpc::keys::Revocation;
pub use fanfare_rpc::tenants::{Erasure, TenantErasure, TenantRevocation};
use fanfare_types::name::TopicPattern;
pub use fanfare_types::quota::{BadTenantName, TenantName};

use super::{Admin, explain_older_node};
use crate::server_error::AdminError;

impl Admin {
    /// Revokes all tokens issued so far that have a grant below a tenant, which a quota must declare,
    /// and removes its topics from all devices. [`TenantName::subject`] lists and lifts this.
    pub async fn revoke_tenant(
        &self,
        request: &TenantRevocation,
    ) -> Result<Revocation, AdminError> {
        let dated = || {
            let mut request = request.clone();
            request.caller_ms = request.caller_ms.or(Some(self.machine.clock.wall_ms()));
            request
        };
        let call = self.call_with_retries(async |client| client.revoke_tenant(dated()).await);
        call.await.map_err(explain_older_node)
    }

    /// Completes the deletion of all topics of a pattern: deletes the forgotten ones, which are in no
    /// list, and empties the caches of all nodes. Returns the names of the nodes that did not respond.
    pub async fn finish_deletion(&self, pattern: &TopicPattern) -> Result<Vec<String>, AdminError> {
        let call =
            self.call_with_retries(async |client| client.finish_deletion(pattern.clone()).await);
        call.await.map_err(explain_older_node)
    }

    /// Revokes a tenant, and deletes its topics and presence events. It takes 5 to 25 s, and must be
    /// repeated until the result is `done`.
    pub async fn erase_tenant(&self, tenant: &TenantName) -> Result<Erasure, AdminError> {
        let dated = || {
            let mut request = TenantErasure::new(tenant.clone());
            request.caller_ms = Some(self.machine.clock.wall_ms());
            request
        };
        let call = self.call_with_retries(async |client| client.erase_tenant(dated()).await);
        call.await.map_err(explain_older_node)
    }
}
