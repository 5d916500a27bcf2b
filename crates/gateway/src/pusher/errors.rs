//! Pusher's error codes, and how refusals map to them.
//!
//! A client reconnects after a close code from 4100 to 4299. Any other code from 4000 stops it.

use fanfare_core::code::{Code, Outcome};
use fanfare_core::receipt::Refusal;
use http::StatusCode;

use crate::problem::status_of;

pub(super) const UNKNOWN_APP: u16 = 4001;
pub(super) const UNSUPPORTED_PROTOCOL: u16 = 4007;
pub(super) const UNAUTHORIZED: u16 = 4009;
const RECONNECT_LATER: u16 = 4100;
const RECONNECT_NOW: u16 = 4200;
const NO_PONG: u16 = 4201;
pub(super) const CLIENT_EVENT_REFUSED: u16 = 4301;
pub(super) const WATCHLIST_TOO_LONG: u16 = 4302;

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a new code must not stop clients"
)]
pub(super) fn close_code(code: Code) -> u16 {
    match code {
        Code::Draining | Code::SessionExpired => RECONNECT_NOW,
        Code::HeartbeatTimeout | Code::HelloTimeout => NO_PONG,
        Code::Unauthenticated | Code::Disconnected | Code::OriginNotAllowed => UNAUTHORIZED,
        _ => RECONNECT_LATER,
    }
}

/// Returns the status of an API response or a subscription error.
pub(super) fn status(refusal: &Refusal) -> StatusCode {
    if refusal.outcome == Outcome::Unknown {
        StatusCode::GATEWAY_TIMEOUT
    } else if refusal.is_retryable() && refusal.code != Code::RateLimited {
        StatusCode::SERVICE_UNAVAILABLE
    } else {
        status_of(refusal)
    }
}

#[cfg(test)]
mod tests;
