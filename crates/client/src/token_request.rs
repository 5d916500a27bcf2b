//! The argument of a token function: the reason for the call, and the topics that are needed.

use fanfare_types::name::{TopicName, TopicPattern};

/// Why the client asks for a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenReason {
    /// The client has no token yet.
    First,
    /// The current token expires soon or has expired, or the application called `refresh_token`.
    Expiring,
    /// A node refused the current token, or a topic that it does not grant.
    Refused,
}

impl TokenReason {
    /// Returns `first`, `expiring` or `refused`, as in the other client libraries.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Expiring => "expiring",
            Self::Refused => "refused",
        }
    }
}

/// The argument of a token function: see [`Client::token_with`](crate::Client::token_with).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenRequest {
    pub reason: TokenReason,
    /// The topics that the client subscribes to or has joined, and up to 100 for which a publish, a
    /// page or `who` is waiting or was refused. Grant only those that the user may access.
    pub topics: Vec<TopicName>,
    /// The patterns that the client subscribes to. Grant one only if the user may read every topic
    /// that it matches.
    pub patterns: Vec<TopicPattern>,
}
