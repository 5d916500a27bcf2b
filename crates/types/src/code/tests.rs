use super::*;

#[test]
fn every_code_is_found_by_its_name_alone() {
    for code in Code::ALL {
        assert_eq!(Code::by_name(code.as_str()), Some(*code));
    }
    assert_eq!(Code::by_name("nonsense"), None);
}

#[test]
fn only_two_codes_leave_a_publish_unknown() {
    let unknown: Vec<_> = Code::ALL
        .iter()
        .filter(|c| c.publish_outcome() == Outcome::Unknown)
        .collect();
    assert_eq!(unknown, [&Code::OutcomeUnknown, &Code::Internal]);
}

#[test]
fn a_publisher_retries_an_internal_error_with_the_same_key() {
    assert_eq!(
        Code::Internal.advice(Outcome::Unknown),
        Advice::RetrySameKey
    );
    assert_eq!(Code::Internal.advice(Outcome::None), Advice::RetryLater);
}
