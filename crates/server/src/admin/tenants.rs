//! The admin service that revokes and erases tenants. Both continue if the caller leaves, so that
//! no tenant is left half removed for that reason.

use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_edge::audit::Withdrawal;
use fanfare_rpc::inspect::{NodeRequest, NodeResponse};
use fanfare_rpc::keys::Revocation;
use fanfare_rpc::public::{Caller, Reply};
use fanfare_rpc::tenants::{Erasure, TenantAdmin, TenantErasure, TenantRevocation};

use super::Admin;
use super::inspector::TIMEOUT;

impl TenantAdmin for Admin {
    fn revoke_tenant(&self, caller: Caller, request: TenantRevocation) -> Reply<Revocation> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            admin.edge.revoke_tenant(&operator, request).await
        })
    }

    fn erase_tenant(&self, caller: Caller, request: TenantErasure) -> Reply<Erasure> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
let pattern = request.tenant.topics().clone();
let mut erasure = admin.edge.erase_tenant(&operator, request).await?;
if !erasure.done { return Ok(erasure); }
match admin.delete_remains(&pattern).await {
Ok(missed) if missed.is_empty() => {}
Ok(missed) => {
let nodes = missed.join(", ");
let why = format!("expired messages may remain cached on {nodes}: repeat this once they respond");
erasure.detail = Some(erasure.detail.map_or_else(|| why.clone(), |other| format!("{other}; {why}")));
}
Err(why) => (erasure.done, erasure.detail) = (false, Some(why.detail)),
}
Ok(erasure)
})
    }

    fn finish_deletion(&self, caller: Caller, pattern: TopicPattern) -> Reply<Vec<String>> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let result = admin.delete_remains(&pattern).await;
            operator.log_withdrawal(
                "deletion finished",
                &pattern,
                &"forgotten topics and caches",
                Some(Withdrawal::Forgotten {
                    pattern: pattern.to_string(),
                }),
                &result,
            );
            result
        })
    }
}

impl Admin {
    /// Removes what deleting the listed topics of a pattern leaves: its forgotten topics, and the copies
    /// of their messages. Returns the names of the nodes that may still have such copies.
    async fn delete_remains(&self, pattern: &TopicPattern) -> Result<Vec<String>, Refusal> {
        // A shard without a leader must not keep the messages of the others in the caches.
        let deleted = self.edge.delete_forgotten(pattern).await;
        let request = |_| NodeRequest::EraseTrace(String::new());
        let mut missed = self.inspector.ask_all(TIMEOUT, request).await;
        missed.retain(|_, (_, response)| !matches!(response, NodeResponse::Done));
        deleted.map(|()| missed.into_values().map(|(node, _)| node).collect())
    }
}
