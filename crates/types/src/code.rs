//! The table of error codes (protocol section 9).
//!
//! It lists every reason to refuse a request or end a session, with its HTTP, gRPC and WebSocket
//! status, the outcome of a publish, and the advice to the client.

mod meaning;
mod wire;

use std::fmt;

pub use meaning::Meaning;
pub use wire::WireCode;

/// The outcome of a publish that was not acknowledged (C9). Other requests have `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    None,
    /// The message was not stored and never will be.
    NotPlaced,
    /// The message may have been stored, or may be stored later.
    Unknown,
}

impl Outcome {
    /// Returns the name used on the wire.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::NotPlaced => "not_placed",
            Self::Unknown => "unknown",
        }
    }
}

/// What the client should do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Advice {
    GiveUp,
    RetryLater,
    RetrySameKey,
    Reroute,
    Reauthenticate,
}

impl Advice {
    /// Returns the name used on the wire.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::GiveUp => "give_up",
            Self::RetryLater => "retry_later",
            Self::RetrySameKey => "retry_same_key",
            Self::Reroute => "reroute",
            Self::Reauthenticate => "reauthenticate",
        }
    }
}

/// The canonical gRPC status codes that fanfare uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Grpc {
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

/// One row of the table.
struct Row {
    name: &'static str,
    title: &'static str,
    /// The HTTP status, or 0 if the code is never the response to a request.
    http: u16,
    grpc: Grpc,
    /// The WebSocket close code, or 0 if the code never ends a session.
    ws: u16,
    /// The outcome of a publish that fails with this code.
    out: Outcome,
    advice: Advice,
}

macro_rules! codes {
    ($($variant:ident $name:literal $http:literal $grpc:ident $ws:literal $out:ident $advice:ident $title:literal;)*) => {
        /// A reason to refuse a request or end a session.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code {
            $(#[doc = $title] $variant,)*
        }

        impl Code {
            /// All codes, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            fn row(self) -> Row {
                match self {
                    $(Self::$variant => Row {
                        name: $name, title: $title, http: $http, grpc: Grpc::$grpc, ws: $ws,
                        out: Outcome::$out, advice: Advice::$advice,
                    },)*
                }
            }
        }
    };
}

codes! {
    InvalidArgument "invalid_argument" 400 InvalidArgument 4600 NotPlaced GiveUp "An argument is missing, unknown, malformed or out of range";
    InvalidTopic "invalid_topic" 400 InvalidArgument 4601 NotPlaced GiveUp "Not a valid topic name, or a reserved one";
    BadCursor "bad_cursor" 400 InvalidArgument 4602 None GiveUp "Not a valid cursor: start without one, and assume that messages were missed";
    InvalidPayload "invalid_payload" 400 InvalidArgument 0 NotPlaced GiveUp "The content type says JSON, but the payload is not JSON";
    ProtocolError "protocol_error" 400 InvalidArgument 4605 NotPlaced GiveUp "Not a valid frame of this protocol version";
    PayloadTooLarge "payload_too_large" 413 InvalidArgument 1009 NotPlaced GiveUp "A payload, line, batch or frame is too large";
    LimitExceeded "limit_exceeded" 403 ResourceExhausted 4606 NotPlaced GiveUp "A fixed limit is reached";
    ExpectationFailed "expectation_failed" 412 FailedPrecondition 0 NotPlaced GiveUp "The topic's head is not the expected one";
    IdempotencyMismatch "idempotency_mismatch" 422 FailedPrecondition 0 NotPlaced GiveUp "The key was already used for different content";
    IdempotencyExpired "idempotency_expired" 422 FailedPrecondition 0 NotPlaced GiveUp "The key is too old to tell whether an earlier attempt was stored";
    Unauthenticated "unauthenticated" 401 Unauthenticated 4500 NotPlaced Reauthenticate "Credentials are missing or not valid";
    TokenExpired "token_expired" 401 Unauthenticated 4501 NotPlaced Reauthenticate "The token has expired";
    Forbidden "forbidden" 403 PermissionDenied 4603 NotPlaced GiveUp "The credentials do not allow this";
    OriginNotAllowed "origin_not_allowed" 403 PermissionDenied 0 NotPlaced GiveUp "Requests from this origin or for this host are not allowed";
    TopicNotFound "topic_not_found" 404 NotFound 4604 NotPlaced GiveUp "No such topic";
    TopicExists "topic_exists" 409 AlreadyExists 0 None GiveUp "The topic already exists with other rules";
    NoRoute "no_route" 404 Unimplemented 0 NotPlaced GiveUp "No such route";
    MethodNotAllowed "method_not_allowed" 405 Unimplemented 0 NotPlaced GiveUp "The route does not support this method";
    RateLimited "rate_limited" 429 ResourceExhausted 4000 NotPlaced RetryLater "Too many requests";
    Overloaded "overloaded" 503 Unavailable 1013 NotPlaced RetryLater "The node has no room for this now";
    StorageFull "storage_full" 507 ResourceExhausted 0 NotPlaced RetryLater "There is no storage space for this";
    NoQuorum "no_quorum" 503 Unavailable 0 NotPlaced RetryLater "There is no leader, or it has no majority";
    DeadlineExceeded "deadline_exceeded" 503 DeadlineExceeded 0 NotPlaced RetryLater "Timed out before anything was stored";
    NotReady "not_ready" 503 Unavailable 4100 NotPlaced Reroute "This node cannot give a reliable answer now";
    Draining "draining" 503 Unavailable 1012 NotPlaced Reroute "This node is leaving";
    OutcomeUnknown "outcome_unknown" 504 Unknown 0 Unknown RetrySameKey "It is not known whether this was done";
    Internal "internal" 500 Internal 1011 Unknown RetryLater "A bug in the server";
    SlowConsumer "slow_consumer" 0 Unavailable 1013 None RetryLater "The client read nothing for a minute";
    HeartbeatTimeout "heartbeat_timeout" 0 Unavailable 4001 None RetryLater "Nothing was heard from the client";
    HelloTimeout "hello_timeout" 0 Unavailable 4002 None RetryLater "No hello in time";
    SessionExpired "session_expired" 0 Unavailable 4101 None Reroute "The session has reached its maximum age";
    Disconnected "disconnected" 0 PermissionDenied 4607 None GiveUp "Disconnected by an operator";
}

impl Code {
    /// Returns the name under which clients get the `value` of a refusal with this code.
    #[doc(hidden)]
    pub fn value_member(self) -> &'static str {
        match self == Self::IdempotencyMismatch {
            true => "position",
            false => "value",
        }
    }

    /// Returns the name that all transports use.
    pub fn as_str(self) -> &'static str {
        self.row().name
    }

    /// Returns a one-sentence description without a full stop.
    pub fn title(self) -> &'static str {
        self.row().title
    }

    /// Returns the HTTP status, if the code can be the response to a request.
    pub fn http(self) -> Option<u16> {
        Some(self.row().http).filter(|status| *status != 0)
    }

    /// Returns the gRPC status.
    pub fn grpc(self) -> Grpc {
        self.row().grpc
    }

    /// Returns the WebSocket close code, if the code can end a session.
    pub fn ws(self) -> Option<u16> {
        Some(self.row().ws).filter(|code| *code != 0)
    }

    /// Returns the outcome of a publish that failed with this code.
    pub fn publish_outcome(self) -> Outcome {
        self.row().out
    }

    /// Returns what the client should do. After `internal`, a publisher retries with the same key.
    pub fn advice(self, outcome: Outcome) -> Advice {
        match (self, outcome) {
            (Self::Internal, Outcome::Unknown) => Advice::RetrySameKey,
            _ => self.row().advice,
        }
    }

    /// Looks up a code by its name.
    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.as_str() == name)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests;
