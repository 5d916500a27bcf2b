//! Tests of streams: the EventSource transcript byte for byte, and what all transports have in
//! common.

use fanfare_types::code::Advice;
use fanfare_types::gap::Answer;
use fanfare_types::position::Position;
use fanfare_types::receipt::Refusal;
use fanfare_types::testing::resumed;

use super::*;
use crate::json::server_frame::Disconnect;
use crate::testing::{shown, topic, trimmed, written};

const B: &str = "AQLAJ6Rr_qIryQcDzqapwI6tASQHKrvFycM";

fn subscribed(name: &str, head: Position, cursor: &str) -> ServerFrame {
    let (latest, cursor) = (resumed(Answer::Latest, head), cursor.to_owned());
    ServerFrame::Subscribed(Subscribed::new(None, topic(name), &latest, cursor))
}

fn draining() -> Disconnect {
    let refusal = Refusal::new(Code::Draining, "this node is leaving").retry_after(800);
    Disconnect::new(&refusal, None)
}

#[test]
fn an_event_source_learns_what_it_is_subscribed_to() {
    let first = subscribed("chat.7", Position::new(7, 3), "C");
    let second = subscribed("news", Position::new(7, 42), B);
    let stream = shown(|out| {
        sse::put_retry(out, 2_317);
        Carrier::Sse.put(out, &first);
        Carrier::Sse.put(out, &second);
    });
    assert_eq!(
        stream,
        format!(
            "retry: 2317\n\n\
             id: C\nevent: $subscribed\ndata: {{\"type\":\"subscribed\",\"topic\":\"chat.7\",\"class\":\"durable\",\"answer\":\"latest\",\"head\":\"7-3\"}}\n\n\
             id: {B}\nevent: $subscribed\ndata: {{\"type\":\"subscribed\",\"topic\":\"news\",\"class\":\"durable\",\"answer\":\"latest\",\"head\":\"7-42\"}}\n\n"
        )
    );
    assert_eq!(
        shown(|out| Carrier::Html.put(out, &second)),
        shown(|out| Carrier::Sse.put(out, &second))
    );
}

#[test]
fn an_event_source_of_a_draining_node_keeps_its_id() {
    assert_eq!(
        shown(|out| Carrier::Sse.put(out, &ServerFrame::Disconnect(draining()))),
        "retry: 800\nevent: $disconnect\ndata: {\"type\":\"disconnect\",\"code\":\"draining\",\"advice\":\"reroute\",\"retry_after_ms\":800,\"detail\":\"this node is leaving\"}\n\n"
    );
    let last = ServerFrame::Disconnect(Disconnect {
        cursor: Some("C43".to_owned()),
        ..draining()
    });
    assert!(
        shown(|out| Carrier::Html.put(out, &last))
            .starts_with("retry: 800\nid: C43\nevent: $disconnect\n")
    );
}

#[test]
fn a_gap_is_an_item_on_every_carrier() {
    let gap = |carrier: Carrier, cursor| {
        shown(|out| carrier.put_gap(out, &topic("news"), &trimmed(), cursor))
    };
    let json = r#"{"type":"gap","topic":"news","reason":"trimmed","by":"age","from":"7-42","to":"7-100","missed":58}"#;
    assert_eq!(
        gap(Carrier::Sse, Some("C100")),
        format!("id: C100\nevent: $gap\ndata: {json}\n\n")
    );
    assert_eq!(
        gap(Carrier::Sse, None),
        format!("event: $gap\ndata: {json}\n\n")
    );
    let open = json.strip_suffix('}').unwrap();
    assert_eq!(
        gap(Carrier::Tail, Some("C100")),
        format!("{open},\"cursor\":\"C100\"}}\n")
    );
    assert_eq!(gap(Carrier::Tail, None), format!("{json}\n"));
    assert!(
        gap(Carrier::Html, Some("C100"))
            .starts_with("id: C100\nevent: $gap\ndata: <aside class=\"fanfare-gap\"")
    );
}

#[test]
fn a_websocket_gets_frames() {
    let frame = |json: &str| written(|out| ws::put_text_with(out, |out| out.extend(json.bytes())));
    let put = |frame: ServerFrame| written(|out| Carrier::Ws.put(out, &frame));
    let gap = written(|out| Carrier::Ws.put_gap(out, &topic("t"), &trimmed(), Some("C")));
    let json = r#"{"type":"items","items":[{"type":"gap","topic":"t","reason":"trimmed","by":"age","from":"7-42","to":"7-100","missed":58}],"cursor":"C"}"#;
    assert_eq!(gap, frame(json));
    let heartbeat = [vec![0x89, 0], frame(r#"{"type":"heartbeat"}"#)].concat();
    assert_eq!(put(ServerFrame::Heartbeat), heartbeat);
    let json = r#"{"type":"subscribed","topic":"t","class":"durable","answer":"latest","head":"7-3","cursor":"C"}"#;
    assert_eq!(put(subscribed("t", Position::new(7, 3), "C")), frame(json));
    let end = put(ServerFrame::Disconnect(draining()));
    assert!(end.ends_with(b"\x88\x0a\x03\xf4draining"));
}

#[test]
fn a_tail_gets_lines() {
    let subscribed = subscribed("t", Position::new(7, 3), "C");
    assert_eq!(
        shown(|out| Carrier::Tail.put(out, &subscribed)),
        "{\"type\":\"subscribed\",\"topic\":\"t\",\"class\":\"durable\",\"answer\":\"latest\",\"head\":\"7-3\",\"cursor\":\"C\"}\n"
    );
    assert_eq!(
        shown(|out| Carrier::Tail.put(out, &ServerFrame::Heartbeat)),
        "{\"type\":\"heartbeat\"}\n"
    );
    assert_eq!(
        shown(|out| Carrier::Sse.put(out, &ServerFrame::Heartbeat)),
        ": hb\n\n"
    );
    let end = shown(|out| Carrier::Tail.put(out, &ServerFrame::Disconnect(draining())));
    assert!(end.starts_with("{\"type\":\"disconnect\",") && end.ends_with("}\n"));
    assert_eq!(draining().advice, Some(Advice::Reroute.into()));
}
