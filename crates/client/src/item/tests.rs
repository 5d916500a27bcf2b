use fanfare_protocol::json::Received;

use super::*;
use crate::testing::{gap, message};

fn delivery(json: &str, head: Position) -> Delivery {
    let Ok(Received::Message(received)) = Received::read(json) else {
        panic!("no message: {json}")
    };
    Delivery::new(received, head)
}

#[test]
fn an_item_is_a_line() {
    let Received::Message(received) = message("news", 7, 42) else {
        panic!("no message")
    };
    let item = Item::Message(Delivery::new(received, Position::new(7, 42)));
    assert_eq!(item.to_string(), "7-42 news hi");
    let Received::Gap(gap) = gap("news", "trimmed", "7-1", "7-9") else {
        panic!("no gap")
    };
    assert_eq!(
        Item::Gap(gap).to_string(),
        "-- gap news after 7-1 up to 7-9: trimmed, an unknown number of messages left out"
    );
}

#[test]
fn a_delivery_exposes_its_payload_and_metadata() {
    let json = r#"{"type":"message","topic":"match.41","position":"7-42","time":"2026-03-01T10:15:30.123Z","by":"anna","event":"score","tags":{"lang":"en"},"content_type":"application/json","data":{"home":2}}"#;
    let goal = delivery(json, Position::new(7, 41));
    let score: std::collections::BTreeMap<String, u8> = goal.json().unwrap();
    assert_eq!(score["home"], 2);
    assert_eq!(goal.text().unwrap(), r#"{"home":2}"#);
    let found = (goal.event(), goal.tag("lang"), goal.tag("no"), goal.by());
    assert_eq!(found, (Some("score"), Some("en"), None, Some("anna")));
    assert!(!goal.backlog && goal.time_ms == 1_772_360_130_123);
    let wrong = goal.json::<u8>().unwrap_err().to_string();
    assert!(wrong.starts_with("`data`: 7-42 of match.41: "), "{wrong}");
}

#[test]
fn distances_are_counted_within_an_epoch() {
    let at = Position::new;
    assert_eq!(distance(at(7, 40), at(7, 42)), Some(2));
    assert_eq!(distance(at(7, 42), at(7, 40)), Some(0));
    assert_eq!(distance(at(7, 40), at(8, 42)), None);
}
