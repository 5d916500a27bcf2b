use super::*;

fn codes(names: &str) -> impl Iterator<Item = Code> {
    names.split(' ').map(|name| Code::by_name(name).unwrap())
}

#[test]
fn every_reason_has_its_close_code() {
    for (expected, names) in [
        (3001, "draining session_expired"),
        (
            3004,
            "not_ready overloaded no_quorum internal hello_timeout",
        ),
        (3005, "token_expired"),
        (3008, "slow_consumer"),
        (3012, "heartbeat_timeout"),
        (3013, "rate_limited"),
        (3500, "unauthenticated"),
        (3501, "protocol_error payload_too_large"),
        (3503, "disconnected"),
        (3505, "limit_exceeded"),
    ] {
        codes(names).for_each(|code| assert_eq!(close_code(code), expected, "{code}"));
    }
}

#[test]
fn every_refused_command_has_its_error() {
    for (expected, names) in [
        (
            (100, true),
            "not_ready overloaded no_quorum internal draining outcome_unknown",
        ),
        ((102, false), "topic_not_found"),
        ((103, false), "forbidden unauthenticated"),
        ((106, false), "limit_exceeded"),
        (
            (107, false),
            "invalid_topic invalid_argument payload_too_large",
        ),
        ((109, false), "token_expired"),
        ((111, true), "rate_limited"),
    ] {
        for code in codes(names) {
            let error = reply::Error::from(Refusal::new(code, ""));
            assert_eq!((error.code, error.temporary), expected, "{code}");
        }
    }
}

#[test]
fn no_temporary_failure_stops_a_client() {
    let refusals = Code::ALL.iter().map(|code| Refusal::new(*code, ""));
    for why in refusals.filter(Refusal::is_retryable) {
        assert!((3000..3500).contains(&close_code(why.code)), "{why:?}");
        assert!(Ending::of(why.code).push >= 2500, "{why:?}");
    }
}
