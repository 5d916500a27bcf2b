//! Tests of drafts: what is stored, and which field an error names.

use fanfare_types::code::Outcome;
use proptest::prelude::*;

use fanfare_types::message::Key;
use fanfare_types::position::Position;

use super::*;
use crate::testing::{blame, shown};

fn line(json: &str) -> Result<Draft, Refusal> {
    of_line(json.as_bytes(), &Limits::default())
}

/// A request with a query, headers and a body.
fn request(query: &str, headers: DraftHeaders<'_>, body: &[u8]) -> Result<Draft, Refusal> {
    let query = PublishQuery::read(query)?;
    let body = Bytes::copy_from_slice(body);
    of_request(query, headers, body, &Limits::default())
}

fn named<'a>(content_type: &'a str) -> DraftHeaders<'a> {
    DraftHeaders {
        content_type: Some(content_type.as_bytes()),
        ..DraftHeaders::default()
    }
}

/// Returns the line of a draft, after checking that it is read as the same draft.
fn round_trip(draft: &Draft) -> String {
    let json = shown(|out| put_line(out, draft));
    assert_eq!(line(&json).as_ref(), Ok(draft));
    json
}

fn stored(draft: &Draft) -> (&str, &[u8]) {
    let Content { payload, meta } = &draft.content;
    (meta.content_type.as_str(), payload)
}

#[test]
fn the_draft_in_the_protocol_example_is_parsed() {
    let draft = line(
        r#"{"topic":"news","data":{"n": 1},"content_type":"application/json","event":"e","tags":{"lang":"en","cut":"\ud83d"},"key":"k1","key_age_ms":3,"ack":"none","expect":"7-41"}"#,
    )
    .unwrap();
    assert_eq!(draft.topic.as_str(), "news");
    assert_eq!(stored(&draft), ("application/json", &br#"{"n":1}"#[..]));
    assert_eq!(draft.content.meta.event.as_ref().unwrap().as_str(), "e");
    let tags: Vec<_> = draft.content.meta.tags.iter().collect();
    assert_eq!(tags, [("cut", "\u{fffd}"), ("lang", "en")]);
    assert_eq!(draft.key.unwrap().as_bytes().as_ref(), b"k1");
    assert_eq!((draft.key_age_ms, draft.ack), (3, Ack::None));
    assert_eq!(draft.expect, Some(Position::new(7, 41)));
}

#[test]
fn the_content_type_is_inferred_from_the_data_and_says_how_it_is_stored() {
    const TEXT: &str = "text/plain; charset=utf-8";
    const JSON: &str = "application/json";
    for (members, content_type, payload) in [
        (r#""data":"h\u00e9\n""#, TEXT, "hé\n".as_bytes()),
        (r#""data":"\ud800""#, TEXT, "\u{fffd}".as_bytes()),
        (r#""data":null"#, JSON, b"null"),
        (r#""data":1.0e5"#, JSON, b"1.0e5"),
        (r#""data":[1,2]"#, JSON, b"[1,2]"),
        (r#""data":false"#, JSON, b"false"),
        (r#""data_base64":"AP8=""#, ContentType::BYTES, &[0, 255]),
    ] {
        let draft = line(&format!(r#"{{"topic":"t",{members}}}"#)).unwrap();
        assert_eq!(stored(&draft), (content_type, payload), "{members}");
    }
    let typed = |kind, data| {
        line(&format!(
            r#"{{"topic":"t","content_type":"{kind}",{data}}}"#
        ))
    };
    for (content_type, payload) in [
        ("a/b+json", r#""a b""#),
        ("text/html", "a b"),
        ("application/xml", "a b"),
    ] {
        let draft = typed(content_type, r#""data":"a b""#).unwrap();
        assert_eq!(stored(&draft), (content_type, payload.as_bytes()));
    }
    let refusal = typed("text/plain", r#""data":{"a":1}"#).unwrap_err();
    assert_eq!(blame(&refusal), (Code::InvalidPayload, Some("data")));
    let refusal = typed(JSON, r#""data_base64":"e319""#).unwrap_err();
    assert_eq!(blame(&refusal), (Code::InvalidPayload, Some("data_base64")));
}

#[test]
fn a_bad_member_is_named_and_nothing_is_placed() {
    let tags: Vec<String> = (0..17).map(|n| format!("\"k{n}\":\"\"")).collect();
    let tags = format!(r#""data":1,"tags":{{{}}}"#, tags.join(","));
    let key = format!(r#""data":1,"key":"{}""#, "k".repeat(129));
    let long_type = format!(r#""data":1,"content_type":"a/{}""#, "b".repeat(127));
    let value = format!(r#""data":1,"tags":{{"a":"{}"}}"#, "v".repeat(257));
    let event = format!(r#""data":1,"event":"{}""#, "e".repeat(65));
    let stories = [
        (r#""data":1,"colour":"red""#, "colour"),
        (r#""data":1,"data":2"#, "data"),
        (r#""data":1,"data_base64":"""#, "data_base64"),
        (r#""event":"e""#, "data"),
        (r#""data_base64":"AP8""#, "data_base64"),
        (r#""data_base64":"A_8=""#, "data_base64"),
        (r#""data_base64":7"#, "data_base64"),
        (r#""data":1,"event":"open""#, "event"),
        (r#""data":1,"event":"$e""#, "event"),
        (r#""data":1,"event":"""#, "event"),
        (event.as_str(), "event"),
        (r#""data":1,"tags":[]"#, "tags"),
        (r#""data":1,"tags":{"A":"x"}"#, "tags"),
        (r#""data":1,"tags":{"a":1}"#, "tags"),
        (r#""data":1,"tags":{"a":"1","a":"2"}"#, "tags"),
        (tags.as_str(), "tags"),
        (value.as_str(), "tags"),
        (r#""data":1,"key":"""#, "key"),
        (r#""data":1,"key":"a b""#, "key"),
        (r#""data":1,"key":"é""#, "key"),
        (key.as_str(), "key"),
        (r#""data":1,"key_age_ms":1"#, "key_age_ms"),
        (r#""data":1,"key":"k","key_age_ms":-1"#, "key_age_ms"),
        (r#""data":1,"key":"k","key_age_ms":"1""#, "key_age_ms"),
        (r#""data":1,"ack":"all""#, "ack"),
        (r#""data":1,"ack":null"#, "ack"),
        (r#""data":1,"expect":"7""#, "expect"),
        (r#""data":1,"expect":"0-5""#, "expect"),
        (r#""data":1,"content_type":"json""#, "content_type"),
        (long_type.as_str(), "content_type"),
    ];
    for (members, field) in stories {
        let refusal = line(&format!(r#"{{"topic":"t",{members}}}"#)).unwrap_err();
        assert_eq!(refusal.field.as_deref(), Some(field), "{members}");
        assert_eq!(refusal.code, Code::InvalidArgument, "{members}");
        assert_eq!(refusal.outcome, Outcome::NotPlaced, "{members}");
    }
}

#[test]
fn invalid_and_system_topics_are_refused() {
    for topic in ["", "a..b", "a b", "a.*", "$sys.probe", &"t".repeat(256)] {
        let refusal = line(&format!(r#"{{"topic":"{topic}","data":1}}"#)).unwrap_err();
        assert_eq!(refusal.code, Code::InvalidTopic, "{topic}");
        assert_eq!(refusal.field.as_deref(), Some("topic"), "{topic}");
    }
    let missing = line(r#"{"data":1}"#).unwrap_err();
    assert_eq!(missing.code, Code::InvalidArgument);
    assert_eq!(missing.field.as_deref(), Some("topic"));
}

#[test]
fn payloads_and_lines_beyond_the_limit_are_too_large() {
    let limits = Limits {
        payload: 4,
        frame: 60,
        ..Limits::default()
    };
    let read = |json: &str| of_line(json.as_bytes(), &limits).map(|draft| draft.content.payload);
    assert!(read(r#"{"topic":"t","data":"1234"}"#).is_ok());
    assert!(read(r#"{"topic":"t","data": [1, 2]}"#).is_err());
    let large = read(r#"{"topic":"t","data":"12345"}"#).unwrap_err();
    assert_eq!(blame(&large), (Code::PayloadTooLarge, Some("data")));
    let line = read(&format!(r#"{{"topic":"t","data":"{}"}}"#, "x".repeat(60))).unwrap_err();
    assert_eq!((line.code, line.field), (Code::PayloadTooLarge, None));
    let body = vec![b'x'; (64 << 10) + 1];
    let large = request("topic=t", DraftHeaders::default(), &body).unwrap_err();
    assert_eq!(large.code, Code::PayloadTooLarge);
    assert!(request("topic=t", DraftHeaders::default(), &body[1..]).is_ok());
}

#[test]
fn a_draft_that_is_not_an_object_is_refused() {
    for bad in ["", "[]", "1", "{", "{} x"] {
        assert_eq!(line(bad).unwrap_err().code, Code::InvalidArgument, "{bad}");
    }
}

#[test]
fn a_body_is_stored_unchanged_and_gets_a_default_type() {
    let form = named("application/x-www-form-urlencoded");
    for headers in [DraftHeaders::default(), form] {
        let draft = request("topic=t", headers, b"{ } ").unwrap();
        assert_eq!(stored(&draft), (ContentType::TEXT, &b"{ } "[..]));
        let draft = request("topic=t", headers, b"\xff").unwrap();
        assert_eq!(stored(&draft), ("application/octet-stream", &b"\xff"[..]));
    }
    let draft = request("topic=t", named("application/json"), b"{ } ").unwrap();
    assert_eq!(stored(&draft), ("application/json", b"{ } ".as_slice()));
    let bad = request("topic=t", named("a/b+json"), b"").unwrap_err();
    assert_eq!(bad.code, Code::InvalidPayload);
    let bad = request("topic=t", named("json"), b"").unwrap_err();
    assert_eq!(bad.field.as_deref(), Some("Content-Type"));
}

#[test]
fn a_request_takes_its_key_from_the_headers() {
    let headers = DraftHeaders {
        key: Some(b"\"c9\""),
        key_age: Some(b"5200"),
        ..DraftHeaders::default()
    };
    let query = "topic=news&tag=lang:en&event=e&expect=0-0&ack=none";
    let draft = request(query, headers, b"x").unwrap();
    assert_eq!(draft.key.unwrap().as_bytes().as_ref(), b"c9");
    assert_eq!(draft.key_age_ms, 5_200);
    assert_eq!((draft.expect, draft.ack), (Some(Position::NONE), Ack::None));
    let alone = DraftHeaders {
        key: None,
        ..headers
    };
    let refusal = request("topic=news", alone, b"x").unwrap_err();
    assert_eq!(refusal.field.as_deref(), Some("Idempotency-Age"));
    assert_eq!(refusal.outcome, Outcome::NotPlaced);
}

#[test]
fn json_with_white_space_is_sent_so_that_the_same_bytes_are_stored() {
    let draft = request("topic=t", named("application/json"), b"{ }").unwrap();
    assert_eq!(
        round_trip(&draft),
        "{\"topic\":\"t\",\"data_base64\":\"eyB9\",\"content_type\":\"application/json\"}\n"
    );
}

#[test]
fn the_largest_payload_fits_into_a_frame_whatever_it_is_made_of() {
    let limits = Limits::default();
    for byte in [0, b'\n', b'"', b'x', 0xff] {
        let payload = vec![byte; limits.payload];
        let draft = request("topic=t", named("text/plain"), &payload).unwrap();
        assert!(round_trip(&draft).len() < limits.frame, "{byte}");
    }
    let draft = request("topic=t", named("text/plain"), b"she said \"hi\"").unwrap();
    let text = round_trip(&draft);
    assert!(text.contains(r#""data":"she said"#), "{text}");
}

proptest! {
    #[test]
    fn a_draft_round_trips_through_its_line(
        payload in prop::collection::vec(any::<u8>(), 0..100),
        content_type in "text/plain|image/png|application/octet-stream",
        event in prop::option::of("[a-z]{1,4}x"),
        tags in prop::collection::btree_map("[a-z0-9_.-]{1,8}", "\\PC{0,20}", 0..16),
        key in prop::option::of("[!-~]{1,128}"),
        expect in prop::option::of((1..u64::MAX, any::<u64>())),
    ) {
        let draft = Draft {
            topic: "news".parse().unwrap(),
            content: content(
                payload.into(),
                content_type.parse().unwrap(),
                event.map(|e| e.parse().unwrap()),
                Tags::new(tags).unwrap(),
            ),
            key_age_ms: if key.is_some() { 7 } else { 0 },
            key: key.map(|k| Key::new(k.into()).unwrap()),
            ack: Ack::Committed,
            expect: expect.map(|(epoch, offset)| Position::new(epoch, offset)),
        };
        round_trip(&draft);
    }

    #[test]
    fn the_reader_never_panics_on_arbitrary_input(bytes in prop::collection::vec(any::<u8>(), 0..200), text in "\\{(\"(topic|data|tags|key|ack)\":[\\[\\]{}\"a1, ]{0,8},?){0,4}\\}") {
        let _outcome = of_line(&bytes, &Limits::default());
        let _outcome = of_line(text.as_bytes(), &Limits::default());
    }
}

#[test]
fn a_delivered_message_is_a_valid_draft() {
    let read = r#"{"type":"message","topic":"bill.1","position":"7-42","time":"2026-01-02T03:04:05.678Z","event":"made","tags":{"lang":"en"},"content_type":"application/json","data":{"sum":10},"cursor":"x"}"#;
    let draft = of_line(read.as_bytes(), &Limits::default()).unwrap();
    let same = r#"{"topic":"bill.1","event":"made","tags":{"lang":"en"},"content_type":"application/json","data":{"sum":10}}"#;
    assert_eq!(draft, of_line(same.as_bytes(), &Limits::default()).unwrap());
    for (no_draft, field) in [
        (
            r#"{"type":"gap","topic":"t","reason":"trimmed","from":"1-1","to":"1-2","missed":1}"#,
            "type",
        ),
        (r#"{"topic":"t","data":"x","position":"7-42"}"#, "position"),
    ] {
        let refusal = of_line(no_draft.as_bytes(), &Limits::default()).unwrap_err();
        assert_eq!(refusal.field.as_deref(), Some(field));
    }
}

#[test]
fn a_line_keeps_its_options_and_needs_no_data_with_end_or_unset() {
    let json = r#"{"topic":"a","data":"x","set":"n","expect_value":"7-0","author":"anna"}"#;
    let draft = line(json).unwrap();
    let again = line(&round_trip(&draft)).unwrap();
    assert_eq!(again.options(), draft.options());
    assert_eq!(draft.options().expect_value, Some(Position::NONE));
    assert_eq!(draft.options().author.as_deref(), Some("anna"));
    for json in [
        r#"{"topic":"a","end":"done"}"#,
        r#"{"topic":"a","unset":"n"}"#,
    ] {
        assert_eq!(stored(&line(json).unwrap()), (ContentType::TEXT, &b""[..]));
    }
    for (members, field) in [
        (r#""set":"n""#, "data"),
        (r#""end":"done","set":"n""#, "set"),
        (r#""set":"n","unset":"n""#, "unset"),
        (r#""end":"done","expect_value":"7-1""#, "expect_value"),
        (r#""end":"done","author":"$sys""#, "author"),
    ] {
        let why = line(&format!(r#"{{"topic":"a",{members}}}"#)).unwrap_err();
        assert_eq!(blame(&why), (Code::InvalidArgument, Some(field)));
    }
}
