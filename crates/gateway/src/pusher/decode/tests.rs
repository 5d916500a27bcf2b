use super::*;

#[test]
fn a_member_keeps_its_numbers_as_they_were_written() {
    let json = r#"{"user_id":98765432109876543210,"user_info":{"z": 1.0, "a": 2}}"#;
    let Member { id, data } = member(json).unwrap();
    assert_eq!(id.as_str(), "98765432109876543210");
    assert_eq!(data.unwrap().as_str(), r#"{"z":1.0,"a":2}"#);
}

#[test]
fn a_member_needs_an_id_and_small_data() {
    let large = format!(r#"{{"user_id":1,"user_info":"{}"}}"#, "a".repeat(8_191));
    for json in [
        "{}",
        "[1,2]",
        r#"{"user_id":null}"#,
        r#"{"user_id":""}"#,
        &large,
    ] {
        assert!(member(json).is_err(), "{json}");
    }
}
