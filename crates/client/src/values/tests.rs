use fanfare_protocol::json::Received;
use serde_json::{Value, json};

use super::*;
use crate::testing::message_json;

/// Returns the message at this offset, with further members.
fn message(offset: u64, members: &Value) -> Delivery {
    let mut message = message_json("board", offset);
    for (name, value) in members.as_object().unwrap() {
        message[name] = value.clone();
    }
    let Ok(Received::Message(received)) = Received::read(&message.to_string()) else {
        panic!("not a message: {message}")
    };
    Delivery::new(received, Position::NONE)
}

fn deletion(position: &str) -> Value {
    json!({"event": "$deleted", "content_type": "application/json", "data": {"position": position}})
}

fn offsets(values: &Values) -> Vec<String> {
    let pairs = values.iter();
    let shown = pairs.map(|(name, message)| format!("{name}={}", message.position.offset.0));
    shown.collect()
}

#[test]
fn the_values_are_the_fold_of_the_messages() {
    let steps = [
        (json!({"set": "a"}), true, vec!["a=1"]),
        (json!({"set": "b"}), true, vec!["a=1", "b=2"]),
        (json!({"set": "a"}), true, vec!["a=3", "b=2"]),
        (json!({"event": "chat"}), false, vec!["a=3", "b=2"]),
        (deletion("7-1"), false, vec!["a=3", "b=2"]),
        (deletion("7-3"), true, vec!["b=2"]),
        (json!({"unset": "a"}), false, vec!["b=2"]),
        (json!({"unset": "b"}), true, vec![]),
    ];
    let mut map = ValueMap::default();
    for (offset, (members, changes, expected)) in (1..).zip(steps) {
        assert_eq!(map.apply(message(offset, &members)), changes, "{members}");
        assert_eq!(offsets(&map.values), expected, "{members}");
        assert_eq!(map.position, Position::new(7, offset));
    }
    assert!(map.names.is_empty());
}

#[test]
fn values_that_the_application_holds_do_not_change() {
    let mut map = ValueMap::default();
    map.apply(message(1, &json!({"set": "a"})));
    let held = map.values.clone();
    map.apply(message(2, &json!({"set": "a"})));
    assert_eq!(offsets(&held), ["a=1"]);
}
