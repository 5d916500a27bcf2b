use super::*;
use crate::testing::shown;

#[test]
fn acks_match_the_protocol_examples() {
    for json in [
        r#"{"topic":"news","position":"7-42","class":"durable","reached":"durable","duplicate":false,"dedup":{"remaining_ms":120000}}"#,
        r#"{"topic":"news","class":"durable","reached":"none"}"#,
    ] {
        let acked = Acked::read(json.as_bytes()).unwrap();
        assert_eq!(shown(|out| acked.put(out)), json);
    }
}

#[test]
fn an_ack_of_a_newer_server_is_understood() {
    let json =
        br#"{"topic":"t","position":"1-1","class":"c","reached":"moon","duplicate":true,"x":1}"#;
    let acked = Acked::read(json).unwrap();
    assert_eq!(acked.reached.as_str(), "moon");
    assert!(acked.duplicate);
    assert!(Acked::read(b"{}").is_err());
    assert!(Acked::read(b"hello").is_err());
}
