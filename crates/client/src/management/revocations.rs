//! The revocation of tokens.

use std::fmt::Display;
use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::{Management, Paged, Request};

impl Management {
    /// Invalidates all tokens issued so far for a subject. Its clients fetch new ones. All its push
    /// registrations are removed.
    pub fn revoke(&self, subject: impl Display) -> Request<Revoked> {
        self.post("revoke", &json!({ "subject": subject.to_string() }))
    }

    /// Like [`revoke`](Self::revoke), but removes only the push registrations that match the
    /// patterns in `topics`, unless that is empty.
    pub fn revoke_topics(&self, subject: impl Display, topics: &[&str]) -> Request<Revoked> {
        let body = json!({ "subject": subject.to_string(), "topics": topics });
        self.post("revoke", &body)
    }

    /// Like [`revoke_topics`](Self::revoke_topics), but refuses tokens without `iat` only for
    /// `duration`, which must be at least ten seconds.
    pub fn revoke_for(
        &self,
        subject: impl Display,
        topics: &[&str],
        duration: Duration,
    ) -> Request<Revoked> {
        let (subject, duration) = (subject.to_string(), format!("{}ms", duration.as_millis()));
        let body = json!({ "subject": subject, "topics": topics, "duration": duration });
        self.post("revoke", &body)
    }

    /// Lists a page of revocations, sorted by subject.
    pub fn revocations(&self) -> Request<Revocations> {
        self.request(Method::GET, "revocations")
    }

    /// Makes the revoked tokens of a subject valid again. It is not an error if it has none.
    pub fn lift_revocation(&self, subject: impl Display) -> Request<Lifted> {
        self.request(Method::DELETE, "revocations")
            .with("subject", subject)
    }
}

impl Paged for Revocations {}

impl Request<Revocations> {
    /// Lists only the revocation of this subject.
    pub fn subject(self, subject: impl Display) -> Self {
        self.with("subject", subject)
    }
}

/// The confirmation of a revocation.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Revoked {
    pub subject: String,
    /// Tokens issued up to this time, in milliseconds since the Unix epoch, are invalid.
    pub revoked_ms: u64,
    /// When tokens without `iat` are accepted again, if the request had a duration.
    pub ends_ms: Option<u64>,
}

/// A page of revocations.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Revocations {
    pub revocations: Vec<RevokedSubject>,
    pub more: bool,
}

/// The revocation of a subject. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct RevokedSubject {
    pub subject: String,
    /// The tenant, if this is the revocation of one. `subject` is then `$tenant.` and its name.
    pub tenant: Option<String>,
    /// Tokens issued up to this time are invalid.
    pub revoked_ms: u64,
    /// Tokens without `iat` are refused until this time.
    pub ends_ms: u64,
    /// Whether it has a duration. Without one, tokens with neither `iat` nor `exp` stay refused.
    pub limited: bool,
}

/// The confirmation that a subject has no revocation any more.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Lifted {
    pub subject: String,
    /// False if it had none.
    pub lifted: bool,
}
