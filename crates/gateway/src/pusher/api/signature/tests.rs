use super::*;

#[test]
fn the_signed_query_is_sorted_and_not_escaped() {
    let forms = Query::parse("Z=1&auth_signature=0&info=a%2Cb").signed_forms();
    assert_eq!(forms, ["info=a,b&Z=1", "info=a,b&z=1", "Z=1&info=a,b"]);
}

#[test]
fn a_timestamp_is_valid_for_ten_minutes_in_both_directions() {
    let query = Query::parse("auth_key=k&auth_version=1.0&auth_timestamp=1000&auth_signature=0");
    let valid = [399, 400, 1_600, 1_601].map(|now| query.signature("k", now).is_ok());
    assert_eq!(valid, [false, true, true, false]);
}
