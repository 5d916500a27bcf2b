use serde_json::json;

use super::*;

#[test]
fn each_kind_of_value_has_its_type() {
    let shown = |payload: Payload| {
        let text = String::from_utf8(payload.bytes.to_vec()).unwrap();
        format!("{} {text}", payload.content_type)
    };
    assert_eq!(shown("é".into()), "text/plain; charset=utf-8 é");
    assert_eq!(shown("a".to_owned().into()), "text/plain; charset=utf-8 a");
    assert_eq!(shown(b"a".into()), "application/octet-stream a");
    assert_eq!(shown(json!({"n": 1}).into()), r#"application/json {"n":1}"#);
    assert_eq!(shown(json!("a").into()), r#"application/json "a""#);
    let pair = Payload::json(&("a", 1)).unwrap();
    assert_eq!(shown(pair), r#"application/json ["a",1]"#);
    let html = Payload::new("text/html", "<p>").unwrap();
    assert_eq!(shown(html), "text/html <p>");
}

#[test]
fn invalid_json_and_content_types_are_errors() {
    let keys = std::collections::BTreeMap::from([(vec![1], 2)]);
    assert_eq!(Payload::json(&keys).unwrap_err().code(), "invalid_argument");
    let bad = Payload::new("png", "").unwrap_err();
    assert!(bad.to_string().starts_with("`content_type`: "), "{bad}");
}
