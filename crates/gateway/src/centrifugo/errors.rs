//! Centrifugo's error and close codes, and how refusals map to them.
//!
//! A client reconnects after a close code from 3000 to 3499, and stops after one from 3500 to 3999.

use std::fmt::Display;
use std::ops::Range;

use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use http::StatusCode;

use super::reply;
use crate::problem::invalid;

const INTERNAL: u16 = 100;
const UNKNOWN_CHANNEL: u16 = 102;
const DENIED: u16 = 103;
pub(super) const UNKNOWN_METHOD: u16 = 104;
pub(super) const ALREADY_SUBSCRIBED: u16 = 105;
const LIMIT_EXCEEDED: u16 = 106;
const BAD_REQUEST: u16 = 107;
const NOT_OFFERED: u16 = 108;
const TOKEN_EXPIRED: u16 = 109;
const EXPIRED: u16 = 110;
pub(super) const TOO_MANY_REQUESTS: u16 = 111;
const POSITION_LOST: u16 = 112;

/// The close code that makes a client connect again to get its subscriptions right.
pub(super) const INSUFFICIENT_STATE: u16 = 3010;
/// The close codes that a backend may choose.
pub(super) const CLOSE_CODES: Range<u16> = 3000..5000;

/// The reason why a command has failed.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) why: Box<Refusal>,
    /// The error code, or the close code that was chosen for a fatal failure.
    code: u16,
    temporary: bool,
    /// True if the connection is closed instead of being sent an error.
    pub(super) is_fatal: bool,
    /// True if the session has already traced and counted the refusal.
    pub(super) is_recorded: bool,
}

impl From<Refusal> for Failure {
    fn from(why: Refusal) -> Self {
        Self {
            code: error_code(&why),
            temporary: why.is_retryable(),
            is_fatal: false,
            is_recorded: false,
            why: Box::new(why),
        }
    }
}

impl Failure {
    /// Creates an error that has no native equivalent.
    pub(super) fn new(code: u16, why: impl Into<String>) -> Self {
        Self {
            code,
            ..invalid(why).into()
        }
    }

    pub(super) fn not_offered(feature: &str) -> Self {
        Self::new(NOT_OFFERED, format!("fanfare does not offer {feature}"))
    }

    pub(super) fn no_history() -> Self {
        let why = "not available: this channel has no history (`centrifugo.no_history`)";
        Self::new(NOT_OFFERED, why)
    }

    /// Creates the error that a backend has chosen.
    pub(super) fn chosen_error(code: u16, message: &str, temporary: bool) -> Self {
        let kind = if temporary {
            Code::NotReady
        } else {
            Code::Forbidden
        };
        Self {
            code,
            ..Refusal::new(kind, format!("{message:.1000}")).into()
        }
    }

    /// Closes the connection with one of [`CLOSE_CODES`].
    pub(super) fn chosen_close(code: u16, reason: &str) -> Self {
        Self {
            code,
            ..Self::fatal(Refusal::new(Code::Disconnected, format!("{reason:.1000}")))
        }
    }

    /// Returns the close code that replaces the usual one of the refusal.
    pub(super) fn chosen_close_code(&self) -> Option<u16> {
        (self.is_fatal && CLOSE_CODES.contains(&self.code)).then_some(self.code)
    }

    /// Turns an error into a close, for a transport that has no replies.
    pub(super) fn into_close(self) -> Self {
        if self.is_fatal {
            return self;
        }
        let code = match self.code {
            DENIED => 3507,
            TOKEN_EXPIRED | EXPIRED => 3005,
            TOO_MANY_REQUESTS => 3013,
            _ => 3004,
        };
        Self {
            code,
            is_fatal: true,
            ..self
        }
    }

    pub(super) fn expired() -> Self {
        Self::new(EXPIRED, "expired: the proxy's `expire_at` is in the past")
    }

    pub(super) fn position_lost() -> Self {
        Self::new(
            POSITION_LOST,
            "the channel cannot continue from this position: load its state again",
        )
    }

    /// Makes a client request another subscription token. After any other error it keeps its own.
    pub(super) fn needs_new_token(why: Refusal) -> Self {
        Self {
            code: TOKEN_EXPIRED,
            ..why.into()
        }
    }

    pub(super) fn fatal(why: Refusal) -> Self {
        Self {
            is_fatal: true,
            ..why.into()
        }
    }

    /// Wraps a refusal of the session's `Control`.
    pub(super) fn recorded(why: Refusal) -> Self {
        Self {
            is_recorded: true,
            ..why.into()
        }
    }

    /// Names the topic under which the failure is traced.
    pub(super) fn about(mut self, topic: TopicName) -> Self {
        self.why.topic = Some(topic);
        self
    }

    /// Makes a client retry after an expired token. Clients do that on their own only in `connect`
    /// and `subscribe`.
    pub(super) fn retry_if_expired(mut self) -> Self {
        self.temporary |= self.code == TOKEN_EXPIRED;
        self
    }
}

impl<F: Into<Failure>> From<F> for reply::Error {
    fn from(failure: F) -> Self {
        let Failure {
            why,
            code,
            temporary,
            ..
        } = failure.into();
        Self {
            code: code.into(),
            message: why.detail,
            temporary,
        }
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the advice classifies the other codes"
)]
fn error_code(why: &Refusal) -> u16 {
    match why.code {
        Code::Unauthenticated | Code::Forbidden | Code::OriginNotAllowed => DENIED,
        Code::TokenExpired => TOKEN_EXPIRED,
        Code::TopicNotFound => UNKNOWN_CHANNEL,
        Code::LimitExceeded => LIMIT_EXCEEDED,
        Code::RateLimited => TOO_MANY_REQUESTS,
        _ if why.is_retryable() => INTERNAL,
        _ => BAD_REQUEST,
    }
}

/// Returns the status of a failed command under `X-Centrifugo-Error-Mode: transport`.
pub(super) fn transport_status(error: &reply::Error) -> StatusCode {
    match u16::try_from(error.code) {
        Ok(BAD_REQUEST | NOT_OFFERED) => StatusCode::BAD_REQUEST,
        Ok(UNKNOWN_CHANNEL | UNKNOWN_METHOD) => StatusCode::NOT_FOUND,
        Ok(TOO_MANY_REQUESTS) => StatusCode::TOO_MANY_REQUESTS,
        Ok(POSITION_LOST) => StatusCode::RANGE_NOT_SATISFIABLE,
        Ok(_) | Err(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a new code must not stop clients"
)]
pub(super) fn close_code(code: Code) -> u16 {
    match code {
        Code::Draining | Code::SessionExpired => 3001,
        Code::TokenExpired => 3005,
        Code::SlowConsumer => 3008,
        Code::HeartbeatTimeout => 3012,
        Code::RateLimited => 3013,
        Code::Unauthenticated => 3500,
        Code::ProtocolError
        | Code::PayloadTooLarge
        | Code::InvalidArgument
        | Code::InvalidTopic => 3501,
        Code::Disconnected => 3503,
        Code::LimitExceeded => 3505,
        _ => 3004,
    }
}

/// How a client is told that the server has ended a subscription.
#[derive(Clone, Copy)]
pub(super) struct Ending {
    /// The code of the `unsubscribe` push.
    pub(super) push: u32,
    /// The close code for a client that should subscribe again, but would not after that push.
    pub(super) close: Option<u16>,
}

impl Ending {
    pub(super) const FINAL: Self = Self {
        push: 2000,
        close: None,
    };

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a new code must not stop clients"
    )]
    pub(super) fn of(code: Code) -> Self {
        match code {
            Code::Forbidden => Self::FINAL,
            Code::TokenExpired | Code::Unauthenticated => Self {
                push: 2501,
                close: Some(3006),
            },
            _ => Self {
                push: 2500,
                close: Some(INSUFFICIENT_STATE),
            },
        }
    }
}

pub(super) fn protocol_error(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::ProtocolError, why)
}

/// Describes a parser's error, which may quote a value of any length.
pub(super) fn malformed(what: &str, error: impl Display) -> String {
    format!("{what} is not valid: {:.200}", error.to_string())
}

#[cfg(test)]
mod tests;
