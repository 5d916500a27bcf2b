//! Tests of server frames: optional members, and frames from a newer server. The golden files
//! have a complete frame of each type.

use proptest::prelude::*;

use super::*;
use crate::testing::shown;

fn read(json: &str) -> ServerFrame {
    ServerFrame::read(json.as_bytes()).unwrap()
}

#[test]
fn optional_members_are_kept_or_left_out() {
    for json in [
        r#"{"type":"welcome","session":"","node":"","heartbeat_ms":0,"limits":{"max_topics":0,"max_frame":0,"max_payload":0,"in_flight":0},"features":[]}"#,
        r#"{"type":"welcome","session":"s","node":"n","heartbeat_ms":1,"limits":{"max_topics":2,"max_frame":3,"max_payload":4,"in_flight":5},"features":["a","b"]}"#,
        r#"{"type":"subscribed","topic":"chat.7","class":"durable","answer":"latest","head":"7-3"}"#,
        r#"{"type":"subscribed","id":2,"topic":"news","class":"durable","answer":"recovered","from":"7-41","head":"7-42","cursor":"C"}"#,
        r#"{"type":"unsubscribed","id":3,"topic":"news"}"#,
        r#"{"type":"unsubscribed","topic":"news","code":"forbidden","advice":"give_up","detail":"no \"grant\""}"#,
        r#"{"type":"joined","id":1,"topic":"chat.7","member":"anna"}"#,
        r#"{"type":"joined","id":1,"topic":"chat.7","data_set_ms":9}"#,
        r#"{"type":"left","topic":"chat.7","code":"forbidden","advice":"give_up","detail":"no"}"#,
        r#"{"type":"error","id":8,"code":"rate_limited","outcome":"none","advice":"retry_later","retry_after_ms":7,"detail":"slower"}"#,
        r#"{"type":"pong"}"#,
    ] {
        assert_eq!(shown(|out| read(json).put(out)), json);
    }
}

#[test]
fn a_client_ignores_frames_of_a_newer_server() {
    assert_eq!(
        read(r#"{"type":"hint","id":"x"}"#),
        ServerFrame::Other("hint".to_owned())
    );
    let ServerFrame::Items { items, cursor } =
        read(r#"{"type":"items","items":[{"type":"star","x":1}],"more":true}"#)
    else {
        panic!("not items")
    };
    assert_eq!(
        (items, cursor),
        (vec![Received::Other("star".to_owned())], None)
    );
    let ServerFrame::Disconnect(end) =
        read(r#"{"type":"disconnect","code":"eclipse","advice":"dance"}"#)
    else {
        panic!("not disconnect")
    };
    assert_eq!(
        (end.code.as_str(), end.advice.unwrap().known()),
        ("eclipse", None)
    );
}

#[test]
fn frames_outside_the_protocol_are_malformed() {
    assert_eq!(ServerFrame::read(b"[]"), Err(Malformed::NotAnObject));
    for bad in [
        r#"{}"#,
        r#"{"type":"items"}"#,
        r#"{"type":"items","items":{}}"#,
        r#"{"type":"items","items":[1]}"#,
        r#"{"type":"ack","topic":"t","reached":"none"}"#,
        r#"{"type":"subscribed","topic":"t","answer":"latest"}"#,
        r#"{"type":"message","topic":"t","position":"7"}"#,
    ] {
        assert!(ServerFrame::read(bad.as_bytes()).is_err(), "{bad}");
    }
}

proptest! {
    #[test]
    fn the_reader_never_panics_on_arbitrary_input(bytes in prop::collection::vec(any::<u8>(), 0..200), text in "\\{\"type\":\"(items|message|gap|ack|welcome)\"(,\"(id|topic|items|limits|data|tags)\":[\\[\\]{}\"a1,:]{0,8}){0,4}\\}") {
        let _outcome = ServerFrame::read(&bytes);
        let _outcome = ServerFrame::read(text.as_bytes());
    }
}
