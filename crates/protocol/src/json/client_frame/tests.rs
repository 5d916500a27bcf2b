//! Tests of client frames: the protocol's transcript, and invalid frames.

use fanfare_types::code::Outcome;
use proptest::prelude::*;

use super::*;
use crate::json::server_frame::ServerFrame;
use crate::testing::{blame, shown};

fn read(json: &str) -> Result<ClientFrame, Box<BadFrame>> {
    ClientFrame::read(json.as_bytes(), &Limits::default())
}

#[test]
fn a_bare_word_is_a_ping() {
    assert_eq!(read("ping"), Ok(ClientFrame::Ping { id: None }));
}

#[test]
fn an_unknown_member_is_named_as_in_the_transcript() {
    let bad =
        read(r#"{"type":"publish","id":3,"topic":"news","data":"hi","key":"b7","colour":"red"}"#)
            .unwrap_err();
    assert!(!bad.fatal);
    let (id, problem) = (bad.id, bad.refusal.into());
    assert_eq!(
        shown(|out| ServerFrame::Error { id, problem }.put(out)),
        r#"{"type":"error","id":3,"code":"invalid_argument","outcome":"not_placed","advice":"give_up","field":"colour","detail":"unknown member"}"#
    );
}

#[test]
fn each_frame_type_refuses_fields_of_other_types() {
    let stories = [
        (r#"{"type":"hello","topic":"news"}"#, "topic", None),
        (r#"{"type":"hello","id":0}"#, "id", None),
        (r#"{"type":"hello","id":9007199254740992}"#, "id", None),
        (r#"{"type":"hello","id":1.5}"#, "id", None),
        (r#"{"type":"hello","id":"1"}"#, "id", None),
        (r#"{"type":"hello","cursors":1}"#, "cursors", None),
        (r#"{"type":"hello","client":{}}"#, "client", None),
        (r#"{"type":"subscribe","topic":"news"}"#, "id", None),
        (r#"{"type":"subscribe","id":1}"#, "topic", Some(1)),
        (r#"{"type":"refresh","id":1}"#, "token", Some(1)),
        (r#"{"type":"ping","id":1,"id":2}"#, "id", Some(1)),
        (r#"{"type":"dance","id":1}"#, "type", Some(1)),
        (r#"{"id":1}"#, "type", Some(1)),
    ];
    // Each of these adds one bad member to a valid frame.
    let (hello, subscribe) = (r#""type":"hello""#, r#""type":"subscribe","topic":"t""#);
    let members = [
        (hello, "heartbeat_ms", "4999"),
        (hello, "heartbeat_ms", "55001"),
        (subscribe, "from", r#""last:0""#),
        (subscribe, "from", r#""last:1001""#),
        (subscribe, "from", r#""0-0""#),
        (subscribe, "from", "7"),
        (subscribe, "min_position", r#""7""#),
        (r#""type":"unsubscribe","topic":"t""#, "x", "1"),
    ];
    let members = members.map(|(valid, field, value)| {
        let json = format!(r#"{{{valid},"id":1,"{field}":{value}}}"#);
        (json, field, Some(1))
    });
    let stories = stories.map(|(json, field, id)| (json.to_owned(), field, id));
    for (json, field, id) in stories.into_iter().chain(members) {
        let bad = read(&json).unwrap_err();
        assert_eq!(bad.refusal.code, Code::InvalidArgument, "{json}");
        assert_eq!(bad.refusal.field.as_deref(), Some(field), "{json}");
        assert_eq!(bad.refusal.outcome, Outcome::None, "{json}");
        assert_eq!((bad.id, bad.fatal), (id, false), "{json}");
    }
}

#[test]
fn bad_topics_and_cursors_have_codes_of_their_own() {
    let refusal = |json| read(json).unwrap_err().refusal;
    let topic = refusal(r#"{"type":"subscribe","id":1,"topic":"a b"}"#);
    assert_eq!(blame(&topic), (Code::InvalidTopic, Some("topic")));
    let cursor = refusal(r#"{"type":"subscribe","id":1,"topic":"a","cursor":"AQHOpqnA"}"#);
    assert_eq!(blame(&cursor), (Code::BadCursor, Some("cursor")));
    let hello = read(r#"{"type":"hello","cursor":""}"#).unwrap();
    assert!(matches!(hello, ClientFrame::Hello(hello) if hello.cursor.is_none()));
    assert!(read(r#"{"type":"subscribe","id":1,"topic":"a","from":"last:1000"}"#).is_ok());
    // Whether a system topic may be read is decided by the grants, not by the parser.
    assert!(read(r#"{"type":"subscribe","id":1,"topic":"$sys.a"}"#).is_ok());
}

#[test]
fn a_frame_that_is_not_an_object_ends_the_session() {
    for bad in [
        "",
        "[]",
        "hello",
        "{\"type\":\"ping\"",
        "{\"type\":\"ping\"}{}",
    ] {
        let bad = read(bad).unwrap_err();
        assert!(bad.fatal);
        assert_eq!(bad.refusal.code, Code::ProtocolError);
    }
    assert!(BadFrame::binary().fatal);
}

#[test]
fn a_frame_above_the_limit_is_refused_by_its_id() {
    let limits = Limits {
        frame: 60,
        ..Limits::default()
    };
    let read = |json: &str| ClientFrame::<Cursor>::read(json.as_bytes(), &limits).unwrap_err();
    // The part that is read ends in the middle of a character.
    let long = format!(
        r#"{{"type":"publish","id":7,"topic":"a","data":"{}"#,
        "é".repeat(20)
    );
    let bad = read(&long);
    assert_eq!((bad.id, bad.fatal), (Some(7), false));
    assert_eq!(bad.refusal.code, Code::PayloadTooLarge);
    assert_eq!(bad.refusal.outcome, Outcome::NotPlaced);
    let untyped = read(&format!(r#"{{"id":7,"data":"{}"#, "x".repeat(60)));
    assert_eq!(untyped.refusal.outcome, Outcome::NotPlaced);
    // The frame's id cannot be determined.
    let unnamed = read(&format!(r#"{{"data":"{}"#, "x".repeat(60)));
    let code = unnamed.refusal.code;
    assert_eq!((code, unnamed.fatal), (Code::PayloadTooLarge, true));
}

#[test]
fn frames_round_trip() {
    let cursor: Cursor = "AQHOpqnAjq0BJAcqENr2Tw".parse().unwrap();
    let topic: TopicName = "a\"b\\c".parse().unwrap();
    let draft = draft::of_line(
        br#"{"topic":"t","data":[1],"ack":"none"}"#,
        &Limits::default(),
    );
    let frames = [
        ClientFrame::Hello(Hello::default()),
        ClientFrame::Hello(Hello {
            id: Some(MAX_ID),
            token: Some(Secret::new("eyJ\"")),
            cursor: Some(cursor.clone()),
            heartbeat_ms: Some(5_000),
            cursors: true,
            client: Some("é\n".to_owned()),
        }),
        ClientFrame::Subscribe(Subscribe {
            id: 2,
            topic: topic.clone(),
            cursor: Some(cursor),
            from: Some(fanfare_types::gap::Since::After(Position::new(7, 41)).into()),
            min_position: Some(Position::new(7, 0)),
        }),
        ClientFrame::Unsubscribe { id: 3, topic },
        ClientFrame::Publish {
            id: 4,
            draft: draft.unwrap(),
            in_order: true,
        },
        ClientFrame::Refresh {
            id: 5,
            token: Secret::new("eyJ"),
        },
        ClientFrame::Ping { id: Some(6) },
    ];
    for frame in frames {
        assert_eq!(read(&shown(|out| frame.put(out))), Ok(frame));
    }
}

#[test]
fn a_token_is_not_shown_by_debug() {
    let frame = read(r#"{"type":"refresh","id":1,"token":"eyJ"}"#).unwrap();
    assert!(!format!("{frame:?}").contains("eyJ"));
    let bad = read(r#"{"type":"refresh","id":1,"token":"eyJ","x":1}"#).unwrap_err();
    assert!(!format!("{bad:?}").contains("eyJ"));
}

proptest! {
    #[test]
    fn the_reader_never_panics_on_arbitrary_input(bytes in prop::collection::vec(any::<u8>(), 0..200), text in "\\{\"type\":\"(hello|subscribe|publish|ping)\"(,\"(id|topic|from|cursor|data|tags)\":[\\[\\]{}\"a1,:]{0,8}){0,4}\\}") {
        let _outcome = ClientFrame::read(&bytes, &Limits::default());
        let _outcome = ClientFrame::read(text.as_bytes(), &Limits::default());
    }
}
