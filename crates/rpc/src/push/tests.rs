use serde_json::json;

use super::*;

fn parse_member(notification: &Value) -> Result<Option<Notification>, String> {
    parse(format!(r#"{{"order": 7, "notification": {notification:#}}}"#).as_bytes())
}

#[test]
fn only_a_top_level_member_of_an_object_counts() {
    for payload in ["", "text", "[1]", r#"{"a":{"notification":1}}"#] {
        assert_eq!(parse(payload.as_bytes()), Ok(None));
    }
    let plain = parse_member(&json!({ "title": "Hi", "body": null }));
    assert_eq!(plain, Ok(Some(Notification::new("Hi"))));
    let more = json!({ "title": "Hi", "url": "/a?b=//c", "ttl": 60, "aps": { "badge": 1 } });
    let more = parse_member(&more).unwrap().unwrap();
    assert_eq!((&*more.url, more.ttl_s), ("/a?b=//c", 60));
    assert_eq!(more.aps.unwrap(), r#"{"badge":1}"#);
}

#[test]
fn an_error_names_the_member() {
    let mistakes = json!({
        "url": ["", "a", "//app.example", "/\\app.example", "/\t/app.example"],
        "icon": ["https://app.example/a.png"],
        "ttl": [0, 2_419_201, 1.5, "60"],
        "title": [7, null, ""],
        "android": [[]],
        "sound": ["ping"],
    });
    for (name, values) in mistakes.as_object().unwrap() {
        for value in values.as_array().unwrap() {
            let mut notification = json!({ "title": "Hi" });
            notification[name] = value.clone();
            assert!(parse_member(&notification).unwrap_err().contains(name));
        }
    }
    assert!(parse_member(&json!("Hi")).is_err());
}

#[test]
fn the_size_limit_ignores_whitespace() {
    let of_size = |size: usize| parse_member(&json!({ "title": "x".repeat(size - 12) }));
    assert!(of_size(2_000).is_ok());
    assert!(of_size(2_001).unwrap_err().contains("has 2001"));
}
