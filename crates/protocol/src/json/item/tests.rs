//! Round trips of items through JSON.

use super::*;
use crate::testing::{message, shown as written, text_message, topic};

fn shown(message: &Message) -> String {
    written(|out| put_message(out, &topic("news"), message, None))
}

fn read(json: &str) -> Received {
    Received::read(json).unwrap()
}

#[test]
fn payloads_are_shown_by_their_type() {
    const JSON: &str = "application/json";
    let at = Position::new(7, 1);
    for (kind, payload, data) in [
        ("text/html", &b"<p>\"x\"\n"[..], r#""data":"<p>\"x\"\n""#),
        ("text/plain", b"\xff", r#""data_base64":"/w==""#),
        ("image/png", b"hi", r#""data_base64":"aGk=""#),
        ("a/b+json", b" 1.0e5 ", r#""data":1.0e5"#),
        // The payload is not JSON despite its type, and must not break the enclosing frame.
        (JSON, b"{}}", r#""data_base64":"e319""#),
        (JSON, b"\"\xff\"", r#""data_base64":"Iv8i""#),
        // These bytes happen to be valid UTF-8, but would decode to a different character.
        (
            "text/x; charset=gbk",
            b"\xd2\xbb",
            r#""data_base64":"0rs=""#,
        ),
    ] {
        let json = shown(&message(at, kind, payload));
        let end = format!(r#","content_type":"{kind}",{data}}}"#);
        assert!(json.ends_with(&end), "{json}");
    }
    // This was stored before the limit existed. Embedded, it would make the frame unreadable for
    // other parsers.
    let deep = format!("{}{}", "[".repeat(101), "]".repeat(101));
    let json = shown(&message(at, JSON, deep.as_bytes()));
    assert!(json.contains("\"data_base64\":\"W1tb"), "{json}");
}

#[test]
fn messages_round_trip_with_their_metadata_and_author() {
    let mut tagged = message(Position::new(7, 3), "image/png", b"\x00\xff");
    let meta = Arc::make_mut(&mut tagged.content.meta);
    meta.event = Some("e".parse().unwrap());
    meta.tags = Tags::new([("a".to_owned(), "\"".to_owned())]).unwrap();
    tagged.content.sign(Some("anna \"a\"".into()));
    for sent in [
        text_message(Position::new(7, 1), "über\r\n\u{0}"),
        message(Position::new(7, 2), "application/json", b"null"),
        tagged,
    ] {
        let Received::Message(received) = read(&shown(&sent)) else {
            panic!("not a message")
        };
        assert_eq!(received.message.content.meta.by(), sent.content.meta.by());
        assert_eq!(received.message, sent);
    }
}

#[test]
fn fields_from_a_newer_server_are_ignored() {
    let gap = read(
        r#"{"type":"gap","topic":"t","reason":"eclipse","by":"moon","from":"1-1","to":"1-2","missed":null,"more":[]}"#,
    );
    let Received::Gap(gap) = gap else {
        panic!("not a gap")
    };
    assert_eq!(gap.reason, Reason::Other("eclipse".to_owned()));
    let trimmed = read(
        r#"{"type":"gap","topic":"t","reason":"trimmed","by":"moon","from":"1-1","to":"1-2"}"#,
    );
    assert!(matches!(trimmed, Received::Gap(gap) if gap.reason == Reason::Trimmed(None)));
    assert_eq!(
        read(r#"{"type":"hint"}"#),
        Received::Other("hint".to_owned())
    );
}
