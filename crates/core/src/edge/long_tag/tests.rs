use super::*;

#[test]
fn a_value_is_split_between_characters_and_joined_in_order() {
    let long: String = (0..600).map(|number| format!("€{number}")).collect();
    for value in ["", "short", &"x".repeat(256), &long] {
        let tags = Tags::new(split("info", value)).unwrap();
        assert_eq!(join(&tags, "info").as_deref(), Some(value));
        assert_eq!(join(&tags, "other"), None);
    }
}
