use fanfare_core::end::EndReason;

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
    let ended = Refusal::topic_ended(EndReason::Done).as_publish();
    assert_eq!(status(&ended), 409);
}
