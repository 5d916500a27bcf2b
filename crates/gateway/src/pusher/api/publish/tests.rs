use fanfare_core::code::Code;

use super::*;

#[test]
fn an_error_names_the_failed_channels_by_outcome() {
    let failures = [
        ("a", Code::NoQuorum),
        ("b", Code::OutcomeUnknown),
        ("c", Code::NoQuorum),
    ];
    let failures =
        failures.map(|(name, code)| (name.to_owned(), Refusal::for_publish(code, "why")));
    let summary = summarize(&failures, 4).unwrap();
    assert_eq!(summary.code, Code::OutcomeUnknown);
    assert_eq!(
        summary.detail,
        "why; possibly stored: b; not stored: a, c; the others were stored"
    );
}
