//! The admin client's methods for revoking the tokens of users.

pub use fanfare_rpc::keys::{
    NewRevocation, Revocation, RevocationPage, RevocationQuery, RevocationRow,
};
use fanfare_types::name::TopicPattern;

use super::{Admin, explain_older_node};
use crate::server_error::AdminError;

impl Admin {
    /// Revokes all tokens issued to a subject so far, and closes their connections. Returns the
    /// cutoff time in milliseconds since the Unix epoch. Tokens issued in that same second are
    /// revoked, too. All push registrations of the subject are removed.
    pub async fn revoke_subject(&self, subject: &str) -> Result<u64, AdminError> {
        self.revoke_topics(subject, &[]).await
    }

    /// Like [`revoke_subject`](Self::revoke_subject), but removes only the push registrations that
    /// match `topics`, unless that is empty.
    pub async fn revoke_topics(
        &self,
        subject: &str,
        topics: &[TopicPattern],
    ) -> Result<u64, AdminError> {
        let mut request = NewRevocation::new(subject);
        request.topics = topics.to_vec();
        Ok(self.revoke(&request).await?.revoked_ms)
    }

    /// Like [`revoke_subject`](Self::revoke_subject), with all options. A node of an earlier release
    /// ignores the duration, and then returns no `ends_ms`.
    pub async fn revoke(&self, request: &NewRevocation) -> Result<Revocation, AdminError> {
        let dated = || {
            let mut request = request.clone();
            request
                .caller_ms
                .get_or_insert(self.machine.clock.wall_ms());
            request
        };
        self.call_with_retries(async |client| client.revoke_subject(dated()).await)
            .await
    }

    /// Returns a page of revocations, sorted by subject.
    pub async fn revocations(&self, query: &RevocationQuery) -> Result<RevocationPage, AdminError> {
        let call = self.call_with_retries(async |client| client.revocations(query.clone()).await);
        call.await.map_err(explain_older_node)
    }

    /// Makes the revoked tokens of a subject valid again. Returns false if it had no revocation.
    pub async fn lift_revocation(&self, subject: &str) -> Result<bool, AdminError> {
        let call =
            self.call_with_retries(async |client| client.lift_revocation(subject.to_owned()).await);
        call.await.map_err(explain_older_node)
    }
}
