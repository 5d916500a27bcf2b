//! Tests of server frames: the protocol's transcript byte for byte, and frames from a newer server.

use fanfare_core::receipt::Receipt;
use fanfare_core::testing::{receipt, resumed};
use proptest::prelude::*;

use super::*;
use crate::testing::{self, topic, trimmed};

const C41: &str = "AQHOpqnAjq0BJAcpA4oFuw";

fn shown(frame: &ServerFrame) -> String {
    testing::shown(|out| frame.put(out))
}

fn read(json: &str) -> ServerFrame {
    ServerFrame::read(json.as_bytes()).unwrap()
}

#[test]
fn welcome_reports_the_limits() {
    let welcome = Welcome {
        id: Some(1),
        session: "s-9f".to_owned(),
        node: "n-1".to_owned(),
        heartbeat_ms: 15_000,
        expires_in_ms: Some(60_000),
        limits: WelcomeLimits::from(&Limits::default()),
        features: vec!["a".to_owned(), "b".to_owned()],
    };
    let json = shown(&ServerFrame::Welcome(welcome.clone()));
    assert_eq!(
        json,
        r#"{"type":"welcome","id":1,"session":"s-9f","node":"n-1","heartbeat_ms":15000,"expires_in_ms":60000,"limits":{"max_topics":100,"max_frame":262144,"max_payload":65536,"in_flight":64},"features":["a","b"]}"#
    );
    assert_eq!(read(&json), ServerFrame::Welcome(welcome));
    let bare = shown(&ServerFrame::Welcome(Welcome::default()));
    assert!(bare.starts_with(r#"{"type":"welcome","session":"","#));
    assert!(bare.ends_with(r#","features":[]}"#));
}

#[test]
fn subscribed_reports_answer_from_head_and_cursor() {
    let recovered = resumed(
        Answer::Recovered(Position::new(7, 41)),
        Position::new(7, 42),
    );
    let subscribed = Subscribed::new(Some(2), topic("news"), &recovered, C41.to_owned());
    let json = shown(&ServerFrame::Subscribed(subscribed.clone()));
    assert_eq!(
        json,
        r#"{"type":"subscribed","id":2,"topic":"news","class":"durable","answer":"recovered","from":"7-41","head":"7-42","cursor":"AQHOpqnAjq0BJAcpA4oFuw"}"#
    );
    assert_eq!(read(&json), ServerFrame::Subscribed(subscribed));

    let latest = resumed(Answer::Latest, Position::new(7, 3));
    let subscribed = Subscribed::new(None, topic("chat.7"), &latest, None);
    assert_eq!(
        shown(&ServerFrame::Subscribed(subscribed)),
        r#"{"type":"subscribed","topic":"chat.7","class":"durable","answer":"latest","head":"7-3"}"#
    );

    let gap = resumed(Answer::Gap(trimmed()), Position::new(7, 100));
    let subscribed = Subscribed::new(None, topic("news"), &gap, None);
    assert!(
        shown(&ServerFrame::Subscribed(subscribed))
            .ends_with(r#""answer":"gap","from":"7-42","head":"7-100"}"#)
    );
}

#[test]
fn the_end_of_the_transcript_matches_exactly() {
    let refusal = Refusal::new(Code::Draining, "this node is leaving").retry_after(400);
    let disconnect = Disconnect::new(&refusal, Some("C43".to_owned()));
    let json = shown(&ServerFrame::Disconnect(disconnect.clone()));
    assert_eq!(
        json,
        r#"{"type":"disconnect","code":"draining","advice":"reroute","retry_after_ms":400,"cursor":"C43","detail":"this node is leaving"}"#
    );
    assert_eq!(read(&json), ServerFrame::Disconnect(disconnect));
}

#[test]
fn an_ack_is_the_receipt_with_its_id() {
    let receipt = Receipt {
        dedup_remaining_ms: Some(120_000),
        ..receipt(&topic("news"), Position::new(7, 43))
    };
    let ack = receipt.into();
    let sent = ServerFrame::Ack { id: 4, ack };
    let json = shown(&sent);
    assert_eq!(
        json,
        r#"{"type":"ack","id":4,"topic":"news","position":"7-43","class":"durable","reached":"durable","duplicate":false,"dedup":{"remaining_ms":120000}}"#
    );
    assert_eq!(read(&json), sent);
}

#[test]
fn small_frames_round_trip() {
    let lost = Unsubscribed {
        id: None,
        topic: topic("news"),
        code: Some(Code::Forbidden.into()),
        advice: Some(Advice::GiveUp.into()),
        detail: Some("no \"grant\"".to_owned()),
    };
    let asked = Unsubscribed {
        id: Some(3),
        code: None,
        advice: None,
        detail: None,
        ..lost.clone()
    };
    let json = shown(&ServerFrame::Unsubscribed(asked.clone()));
    assert_eq!(json, r#"{"type":"unsubscribed","id":3,"topic":"news"}"#);
    for unsubscribed in [lost, asked] {
        let json = shown(&ServerFrame::Unsubscribed(unsubscribed.clone()));
        assert_eq!(read(&json), ServerFrame::Unsubscribed(unsubscribed));
    }
    let refreshed = Refreshed {
        id: 5,
        expires_in_ms: Some(1),
    };
    let json = shown(&ServerFrame::Refreshed(refreshed));
    assert_eq!(json, r#"{"type":"refreshed","id":5,"expires_in_ms":1}"#);
    assert_eq!(read(&json), ServerFrame::Refreshed(refreshed));
    let pong = |id| ServerFrame::Pong { id };
    assert_eq!(shown(&pong(None)), r#"{"type":"pong"}"#);
    assert_eq!(read(&shown(&pong(Some(6)))), pong(Some(6)));
    let heartbeat = ServerFrame::Heartbeat;
    assert_eq!(shown(&heartbeat), r#"{"type":"heartbeat"}"#);
    assert_eq!(read(&shown(&heartbeat)), heartbeat);
    let refusal = Refusal::new(Code::RateLimited, "slower").retry_after(7);
    let (id, problem) = (Some(8), refusal.into());
    let error = ServerFrame::Error { id, problem };
    let json = shown(&error);
    assert_eq!(
        json,
        r#"{"type":"error","id":8,"code":"rate_limited","outcome":"none","advice":"retry_later","retry_after_ms":7,"detail":"slower"}"#
    );
    assert_eq!(read(&json), error);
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
