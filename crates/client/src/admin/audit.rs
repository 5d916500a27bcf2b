//! The admin client's methods for `fanfare audit replay`. They are not part of the stable API.

#[doc(hidden)]
pub use fanfare_rpc::audit::{Ancestry, AuthorDeletion, PastRevocation};

use super::{Admin, explain_older_node};
use crate::server_error::{AdminError, UNIMPLEMENTED};

#[doc(hidden)]
impl Admin {
    /// Names the clusters whose audit logs apply to this one.
    pub async fn ancestry(&self) -> Result<Ancestry, AdminError> {
        let call = self.call_with_retries(async |client| client.ancestry().await);
        call.await.map_err(explain_older_node)
    }

    /// Records a revocation with its original time, unless the subject has a later one.
    pub async fn repeat_revocation(&self, past: &PastRevocation) -> Result<(), AdminError> {
        let call =
            self.call_with_retries(async |client| client.repeat_revocation(past.clone()).await);
        call.await.map_err(explain_older_node)
    }

    /// Writes a deletion by author to the audit log, unless the node's release has no such event.
    pub async fn log_author_deletion(&self, deletion: &AuthorDeletion) -> Result<(), AdminError> {
        let call = self
            .call_with_retries(async |client| client.log_author_deletion(deletion.clone()).await);
        match call.await {
            Err(AdminError::NoAnswer(why)) if why.starts_with(UNIMPLEMENTED) => Ok(()),
            logged => logged,
        }
    }
}
