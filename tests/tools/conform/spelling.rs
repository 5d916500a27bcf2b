//! Maps WebSocket frames to HTTP: URLs to `subscribe` frames, and frames to server-sent events.

use fanfare_core::cursor::Cursor;
use serde_json::{Value, json};

use super::door::MockRequest;

/// Converts the URL of a stream or a poll into one `subscribe` frame per topic.
pub(super) fn subscribe_frames(visit: &MockRequest) -> Vec<Value> {
    let froms = visit.query("from");
    let cursors = [
        visit.query("cursor"),
        vec![visit.header("last-event-id").to_owned()],
    ];
    let cursor = cursors.concat().into_iter().find(|text| !text.is_empty());
    let topics = visit.query("topic").into_iter().enumerate();
    let token = visit.header("authorization").strip_prefix("Bearer ");
    let subscribe = |(n, topic): (usize, String)| {
        let from = froms.get(n).or(froms.first());
        let mut frame =
            json!({"type": "subscribe", "topic": topic, "from": from, "cursor": cursor});
        if let Some(token) = token {
            frame["token"] = json!(token);
        }
        resolve_start(&mut frame, None);
        frame
    };
    topics.map(subscribe).collect()
}

/// Sets `from` to the start that a node would use: a position in a cursor takes precedence.
pub(super) fn resolve_start(frame: &mut Value, hello: Option<&Value>) {
    let own = frame["cursor"].as_str();
    let cursor = own.or_else(|| hello?["cursor"].as_str());
    let cursor = cursor.and_then(|text| text.parse::<Cursor>().ok());
    let topic = frame["topic"].as_str().and_then(|text| text.parse().ok());
    let at = cursor
        .zip(topic)
        .and_then(|(cursor, topic)| cursor.get(&topic));
    if let Some(at) = at {
        frame["from"] = json!(at.to_string());
    } else if frame["from"].is_null() {
        frame["from"] = json!("latest");
    }
}

/// Returns a `subscribed` frame. It confirms a recovery if `from` is a position.
pub(super) fn subscribed(topic: &Value, head: &Value, from: &Value) -> Value {
    let mut frame = json!({"type": "subscribed", "topic": topic, "class": "durable", "answer": "latest", "head": head});
    if from.is_string() {
        frame["answer"] = json!("recovered");
        frame["from"] = from.clone();
    }
    frame
}

/// Encodes a frame as server-sent events. `cursors` has one cursor per item, or a single one for
/// any other frame. Empty cursors are omitted.
pub(super) fn events(frame: &Value, cursors: &[String]) -> String {
    let event = |name: &str, cursor: &str, data: &Value| {
        let name = match name {
            "" => String::new(),
            name => format!("event: {name}\n"),
        };
        let id = match cursor {
            "" => String::new(),
            cursor => format!("id: {cursor}\n"),
        };
        format!("{id}{name}data: {data}\n\n")
    };
    match frame["type"].as_str().unwrap_or_default() {
        "heartbeat" => ": hb\n\n".to_owned(),
        "items" => {
            let items = frame["items"].as_array().into_iter().flatten();
            let one = |(item, cursor): (&Value, &String)| match item["type"] == "gap" {
                true => event("$gap", cursor, item),
                false => event(item["event"].as_str().unwrap_or_default(), cursor, item),
            };
            items.zip(cursors).map(one).collect()
        }
        other => event(&format!("${other}"), &cursors[0], frame),
    }
}
