use fanfare_core::position::Position;
use serde_json::json;

use super::*;

/// Returns the push that a JSON client receives.
fn push(content: Content) -> Value {
    let message = Message {
        position: Position::new(7, 1),
        wall_ms: 0,
        content,
    };
    let encoding = Encoding {
        format: Format::Json,
        naming: Naming::Dots,
    };
    let frame = encoding
        .pushes(&"a".parse().unwrap(), &[message.into()])
        .frames
        .part(0..1);
    let json = &frame[if frame[1] < 126 { 2 } else { 4 }..];
    assert!(!json.contains(&b'\n'));
    serde_json::from_slice::<Value>(json).unwrap()["push"].take()
}

fn native(content_type: &str, payload: impl Into<Bytes>) -> Content {
    Draft::new("a".parse().unwrap(), content_type.parse().unwrap(), payload).content
}

#[test]
fn the_content_type_decides_what_a_json_client_receives() {
    for (content_type, data) in [
        (ContentType::JSON, json!([1])),
        (ContentType::TEXT, json!("[\n1]")),
        (ContentType::BYTES, json!("WwoxXQ==")),
    ] {
        assert_eq!(
            push(native(content_type, "[\n1]"))["pub"],
            json!({"data": data, "offset": 1})
        );
    }
}

#[test]
fn the_user_of_a_publication_is_its_author() {
    let mut content = native(ContentType::JSON, "1");
    let forged = long_tag::split(INFO_TAG, r#"{"user":"anna","client":"c"}"#);
    Arc::make_mut(&mut content.meta).tags = Tags::new(forged).unwrap();
    content.sign(Some("ben".into()));
    assert_eq!(
        push(content)["pub"],
        json!({"data": 1, "offset": 1, "info": {"user": "ben", "client": "c"}})
    );
}

#[test]
fn a_message_that_no_frame_can_hold_is_reported_as_a_gap() {
    let record = &push(native(ContentType::BYTES, vec![0; 800_000]))["message"]["data"];
    assert_eq!([&record["reason"], &record["to"]], ["too_large", "7-1"]);
}
