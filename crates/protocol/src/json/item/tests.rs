//! Round trips of items through JSON.

use super::*;
use crate::testing::{message, shown as written, text_message, topic, trimmed};

fn shown(message: &Message) -> String {
    written(|out| put_message(out, &topic("news"), message, None))
}

fn read(json: &str) -> Received {
    Received::read(json).unwrap()
}

#[test]
fn a_message_matches_the_protocol_example() {
    let score = message(
        Position::new(7, 42),
        "application/json",
        b"{ \"home\" : 2 }",
        Some("score"),
        &[("lang", "en")],
    );
    assert_eq!(
        shown(&score),
        r#"{"type":"message","topic":"news","position":"7-42","time":"2026-03-01T10:15:30.123Z","event":"score","tags":{"lang":"en"},"content_type":"application/json","data":{"home":2}}"#
    );
}

#[test]
fn payloads_are_shown_by_their_type() {
    let at = Position::new(7, 1);
    let ends = |content_type: &str, payload: &[u8]| {
        let json = shown(&message(at, content_type, payload, None, &[]));
        json.split_once("\",\"content_type\":")
            .unwrap()
            .1
            .to_owned()
    };
    assert_eq!(
        ends("text/html", b"<p>\"x\"\n"),
        r#""text/html","data":"<p>\"x\"\n"}"#
    );
    assert_eq!(
        ends("text/plain", b"\xff"),
        r#""text/plain","data_base64":"/w=="}"#
    );
    assert_eq!(
        ends("image/png", b"hi"),
        r#""image/png","data_base64":"aGk="}"#
    );
    assert_eq!(ends("a/b+json", b" 1.0e5 "), r#""a/b+json","data":1.0e5}"#);
    // The payload is not JSON despite its type, and must not break the enclosing frame.
    assert_eq!(
        ends("application/json", b"{}}"),
        r#""application/json","data_base64":"e319"}"#
    );
    assert_eq!(
        ends("application/json", b"\"\xff\""),
        r#""application/json","data_base64":"Iv8i"}"#
    );
    // These bytes happen to be valid UTF-8, but would decode to a different character.
    assert_eq!(
        ends("text/plain; charset=gbk", b"\xd2\xbb"),
        r#""text/plain; charset=gbk","data_base64":"0rs="}"#
    );
    // This was stored before the limit existed. Embedded, it would make the frame unreadable for
    // other parsers.
    let deep = format!("{}{}", "[".repeat(101), "]".repeat(101));
    let json = ends("application/json", deep.as_bytes());
    assert!(json.contains("\"data_base64\":\"W1tb"), "{json}");
}

#[test]
fn gaps_match_the_protocol_examples() {
    let shown = |gap| written(|out| ReceivedGap::new(topic("news"), &gap).put(out, None));
    let trimmed = trimmed();
    assert_eq!(
        shown(trimmed),
        r#"{"type":"gap","topic":"news","reason":"trimmed","by":"age","from":"7-42","to":"7-100","missed":58}"#
    );
    let changed = Gap {
        reason: GapReason::EpochChanged,
        to: Position::new(9, 0),
        missed: None,
        ..trimmed
    };
    assert_eq!(
        shown(changed),
        r#"{"type":"gap","topic":"news","reason":"epoch_changed","from":"7-42","to":"9-0","missed":null}"#
    );
    for gap in [trimmed, changed] {
        let Received::Gap(received) = read(&shown(gap)) else {
            panic!("not a gap")
        };
        assert_eq!(received.reason, Reason::from(gap.reason));
        assert_eq!(
            (received.from, received.to, received.missed),
            (gap.from, gap.to, gap.missed)
        );
        assert_eq!(written(|out| Received::Gap(received).put(out)), shown(gap));
    }
}

#[test]
fn messages_round_trip() {
    for sent in [
        text_message(Position::new(7, 1), "über\r\n\u{0}"),
        message(Position::new(7, 2), "application/json", b"null", None, &[]),
        message(
            Position::new(7, 3),
            "image/png",
            b"\x00\xff",
            Some("e"),
            &[("a", "\"")],
        ),
    ] {
        let Received::Message(received) = read(&shown(&sent)) else {
            panic!("not a message")
        };
        assert_eq!(received.message, sent);
    }
}

#[test]
fn readers_learn_who_published_a_message() {
    let mut sent = text_message(Position::new(7, 1), "hi");
    sent.content.sign(Some("anna \"a\"".into()));
    let Received::Message(received) = read(&shown(&sent)) else {
        panic!("not a message")
    };
    assert_eq!(received.message.content.meta.by(), Some("anna \"a\""));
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
