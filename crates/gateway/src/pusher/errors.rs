//! Pusher's error codes, and how refusals map to them.
//!
//! A client reconnects after a close code from 4100 to 4299. Any other code from 4000 stops it.

use fanfare_core::code::{Code, Outcome};
use fanfare_core::receipt::Refusal;
use http::StatusCode;

use crate::problem::status_of;

pub(super) const UNKNOWN_APP: u16 = 4001;
pub(super) const UNSUPPORTED_PROTOCOL: u16 = 4007;
pub(super) const NO_PROTOCOL: u16 = 4008;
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

pub(super) fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::InvalidArgument, why)
}

pub(super) fn unauthenticated(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::Unauthenticated, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_its_close_code() {
        for (expected, names) in [
            (4200, "draining session_expired"),
            (4100, "not_ready overloaded no_quorum internal"),
            (4100, "rate_limited slow_consumer"),
            (4201, "heartbeat_timeout hello_timeout"),
            (4009, "unauthenticated disconnected origin_not_allowed"),
        ] {
            for name in names.split(' ') {
                assert_eq!(close_code(Code::by_name(name).unwrap()), expected, "{name}");
            }
        }
    }

    #[test]
    fn no_temporary_failure_stops_a_client() {
        for &code in Code::ALL {
            let reconnects = (4100..4300).contains(&close_code(code));
            assert!(
                reconnects || !Refusal::new(code, "").is_retryable(),
                "{code}"
            );
        }
    }

    #[test]
    fn the_status_tells_whether_an_event_may_have_been_stored() {
        for (code, expected) in [
            (Code::NoQuorum, 503),
            (Code::StorageFull, 503),
            (Code::RateLimited, 429),
            (Code::OutcomeUnknown, 504),
            (Code::Internal, 504),
        ] {
            assert_eq!(status(&Refusal::for_publish(code, "")), expected, "{code}");
        }
    }
}
