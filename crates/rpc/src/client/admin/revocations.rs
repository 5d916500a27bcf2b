//! Client methods for the revocations of `fanfare.v1.ClusterAdmin`.

use crate::client::public::PublicClient;
use crate::keys::{NewRevocation, Revocation, RevocationPage, RevocationQuery};
use crate::pb::v1 as pb;
use crate::received::CallError;

impl PublicClient {
    /// Revokes all tokens issued to a subject so far.
    pub async fn revoke_subject(&self, request: NewRevocation) -> Result<Revocation, CallError> {
        let call = self.admin_request(request.into());
        self.decoded(self.cluster().revoke_subject(call)).await
    }

    /// Returns a page of revocations.
    pub async fn revocations(&self, query: RevocationQuery) -> Result<RevocationPage, CallError> {
        let call = self.admin_request(query.into());
        self.decoded(self.cluster().list_revocations(call)).await
    }

    /// Lifts the revocation of a subject. Returns false if it had none.
    pub async fn lift_revocation(&self, subject: String) -> Result<bool, CallError> {
        let call = self.admin_request(pb::LiftRevocationRequest { subject });
        let response = self.response(self.cluster().lift_revocation(call)).await?;
        Ok(response.lifted)
    }
}
