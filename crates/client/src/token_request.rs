//! What a token function is told: why it is called, and for which topics.

use fanfare_core::name::TopicName;

/// Why the client asks for a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenReason {
    /// It has none yet.
    First,
    /// The current one expires soon or has expired, or the application called `refresh_token`.
    Expiring,
    /// A node refused the current one or one of its topics.
    Refused,
}

impl TokenReason {
    /// `first`, `expiring` or `refused`, as in the other client libraries.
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
    /// The topics that the client subscribes to or has joined, and up to 100 for which a publish, a page or `who` is
    /// waiting or was refused. Grant only those that the user may access.
    pub topics: Vec<TopicName>,
}
