use super::*;

#[test]
fn only_a_well_formed_trace_context_of_version_zero_is_passed_on() {
    let (trace, parent) = ("1234567890abcdef".repeat(2), "00000000000000a1");
    let valid = format!("00-{trace}-{parent}-00");
    assert!(is_traceparent(&valid));
    for invalid in [
        String::new(),
        valid.to_uppercase(),
        format!("{valid}-00"),
        format!("{valid}\r\n"),
        format!("01-{trace}-{parent}-01"),
        format!("00-{trace}-{parent}-1"),
        format!("00-{trace}0-{parent}-01"),
        format!("00-{}-{parent}-01", "0".repeat(32)),
        format!("00-{trace}-{}-01", "0".repeat(16)),
    ] {
        assert!(!is_traceparent(&invalid), "{invalid}");
    }
}
