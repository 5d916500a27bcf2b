use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;

use super::*;
use crate::convert::refusal::status;

#[test]
fn a_refusal_keeps_its_code_and_outcome_and_a_missing_response_is_not_a_refusal() {
    let refusal = Refusal::for_publish(Code::NoQuorum, "no majority").retry_after(200);
    assert_eq!(
        CallError::from(status(&refusal, "r")),
        CallError::Refused(refusal)
    );
    let reset = tonic::Status::unavailable("connection reset");
    assert!(matches!(CallError::from(reset), CallError::NoAnswer(_)));
}

#[test]
fn a_code_of_a_newer_server_keeps_its_advice() {
    let mut details = ErrorDetails::new();
    let metadata = [("outcome", "not_placed"), ("advice", "reroute")];
    let metadata = metadata.map(|(name, value)| (name.to_owned(), value.to_owned()));
    details.set_error_info("ECLIPSE", DOMAIN, metadata);
    let status = tonic::Status::with_error_details(tonic::Code::Unavailable, "dark", details);
    let CallError::Other(other) = CallError::from(status) else {
        panic!("not a refusal")
    };
    assert_eq!(other.code, "eclipse");
    assert_eq!(other.outcome, Some(Outcome::NotPlaced));
    assert_eq!(other.advice, Some(Advice::Reroute));
}

#[test]
fn a_gap_with_an_unknown_reason_is_still_a_gap() {
    let gap = |reason, by| pb::Gap {
        topic: "news".to_owned(),
        pattern: String::new(),
        reason,
        by,
        from: Some(pb::Position {
            epoch: 7,
            offset: 1,
        }),
        to: Some(pb::Position {
            epoch: 7,
            offset: 9,
        }),
        missed: None,
    };
    let reason = |reason, by| GrpcGap::try_from(gap(reason, by)).unwrap().reason;
    assert_eq!(reason(99, 0), GrpcReason::Other(99));
    let trimmed = pb::GapReason::Trimmed.into();
    assert_eq!(reason(trimmed, 99), GrpcReason::TrimmedByOther);
}
