//! The name of one tenant, as an operator gives it to revoke or erase that tenant.

use std::fmt;
use std::str::FromStr;

use crate::name::{BadTopicName, TopicName, TopicPattern};

/// A tenant is listed among the revoked subjects with this prefix, which no token's subject has.
const SUBJECT_PREFIX: &str = "$tenant.";

/// A prefix of topic names without its final dot, such as `t.acme`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TenantName {
    name: TopicName,
    topics: TopicPattern,
}

impl TenantName {
    /// Returns the original text.
    pub fn as_str(&self) -> &str {
        self.name.as_str()
    }

    /// Returns the name in the form that a table of quotas takes.
    pub fn name(&self) -> &TopicName {
        &self.name
    }

    /// Returns the pattern that matches the tenant's topics.
    pub fn topics(&self) -> &TopicPattern {
        &self.topics
    }

    /// Returns the pattern of its presence events, or `None` if its topics are too long for any.
    pub fn events(&self) -> Option<TopicPattern> {
        format!("$events.{}", self.topics).parse().ok()
    }

    /// Returns the subject under which its revocation is listed and lifted.
    pub fn subject(&self) -> String {
        Self::subject_of(self.as_str())
    }

    /// Like [`subject`](Self::subject), for a prefix that has not been parsed.
    pub fn subject_of(prefix: &str) -> String {
        [SUBJECT_PREFIX, prefix].concat()
    }

    /// Returns the tenant of a revocation, or `None` if its subject is that of a user.
    pub fn from_subject(subject: &str) -> Option<Self> {
        subject.strip_prefix(SUBJECT_PREFIX)?.parse().ok()
    }
}

impl FromStr for TenantName {
    type Err = BadTenantName;

    fn from_str(raw: &str) -> Result<Self, BadTenantName> {
        if raw.is_empty() || raw.contains(['*', '>']) || raw.ends_with('.') {
            return Err(BadTenantName::Form);
        }
        if raw.starts_with('$') {
            return Err(BadTenantName::System);
        }
        Ok(Self {
            name: raw.parse().map_err(BadTenantName::Syntax)?,
            topics: format!("{raw}.>").parse().map_err(BadTenantName::Syntax)?,
        })
    }
}

impl fmt::Display for TenantName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An error from parsing a [`TenantName`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadTenantName {
    #[error(transparent)]
    Syntax(BadTopicName),
    #[error(
        "a tenant is the prefix of its topics without wildcards or a final dot, as in `t.acme`"
    )]
    Form,
    #[error("topics that begin with `$` belong to no tenant")]
    System,
}

#[cfg(test)]
mod tests;
