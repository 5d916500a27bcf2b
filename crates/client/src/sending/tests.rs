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
