use super::*;
use crate::testing::draft;

#[test]
fn a_draft_is_a_request() {
    let mut sent = draft("a+b", Some("k\"1"));
    sent.key_age_ms = 1_500;
    sent.expect = Some("7-41".parse().unwrap());
    let request = request(&sent, &PublishTimeouts::default(), Some("Bearer x")).unwrap();
    assert_eq!(
        request.uri(),
        "/v1/publish?topic=a%2Bb&expect=7-41&timeout=5"
    );
    assert_eq!(request.headers()[KEY], r#""k\"1""#);
    assert_eq!(request.headers()[KEY_AGE], "1500");
    assert_eq!(request.headers()["content-type"], "text/plain");
    assert_eq!(request.headers()["authorization"], "Bearer x");
}

#[test]
fn the_options_of_a_draft_are_in_its_url() {
    let options = fanfare_types::message::OptionTexts {
        set: Some("a&b"),
        expect_value: Some("7-41".parse().unwrap()),
        author: Some("anna k"),
        ..Default::default()
    };
    let mut sent = draft("board", None);
    sent.set_options(options.parse().unwrap());
    assert_eq!(
        path(&sent, &PublishTimeouts::default()),
        "/v1/publish?topic=board&set=a%26b&expect_value=7-41&author=anna%20k&timeout=5"
    );
}
