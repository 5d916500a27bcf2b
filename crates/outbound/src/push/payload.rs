//! The JSON that each provider receives for a notification.

use fanfare_core::outbound::PushRequest;
use fanfare_core::push::notification::Notification;
use serde_json::{Value, json};

pub(super) fn collapse_key(request: &PushRequest) -> String {
    request
        .notification
        .collapse_key(&request.topic, request.position)
}

/// Returns a declarative push message. The browser percent-encodes its URLs: doing that here could
/// triple their size, and exceed the 4,096 bytes that push services allow.
pub(super) fn web(request: &PushRequest, origin: &str, key: &str) -> Value {
    let notification = &request.notification;
    let mut shown = with_text(json!({ "tag": key, "data": source(request) }), notification);
    shown["navigate"] = format!("{origin}{}", notification.url).into();
    if let Some(icon) = &notification.icon {
        shown["icon"] = format!("{origin}{icon}").into();
    }
    json!({ "web_push": 8030, "notification": shown })
}

pub(super) fn apns_headers(request: &PushRequest, wall_s: u64) -> [(&'static str, String); 3] {
    [
        ("apns-push-type", "alert".to_owned()),
        (
            "apns-expiration",
            (wall_s + u64::from(request.ttl_s)).to_string(),
        ),
        ("apns-collapse-id", collapse_key(request)),
    ]
}

pub(super) fn apns(request: &PushRequest) -> Value {
    let notification = &request.notification;
    let mut aps = object(notification.aps.as_deref());
    aps["alert"] = with_text(aps["alert"].take(), notification);
    let mut payload = app_data(request);
    payload["aps"] = aps;
    payload
}

/// `target` is the name and the value of the member that identifies the device.
pub(super) fn fcm(request: &PushRequest, target: (&str, &str), wall_s: u64) -> Value {
    let notification = &request.notification;
    let mut android = object(notification.android.as_deref());
    android["tag"] = collapse_key(request).into();
    let mut message = json!({
        target.0: target.1,
        "notification": with_text(Value::Null, notification),
        "data": app_data(request),
        "android": { "priority": "HIGH", "ttl": format!("{}s", request.ttl_s), "notification": android },
        "apns": { "headers": Value::from_iter(apns_headers(request, wall_s)) },
    });
    if notification.aps.is_some() {
        let mut aps = object(notification.aps.as_deref());
        // FCM would let an `alert` override the title and the body.
        if let Some(alert) = aps.get_mut("alert") {
            *alert = with_text(alert.take(), notification);
        }
        message["apns"]["payload"] = json!({ "aps": aps });
    }
    json!({ "message": message })
}

fn source(request: &PushRequest) -> Value {
    json!({ "topic": request.topic.as_str(), "position": request.position.to_string() })
}

fn app_data(request: &PushRequest) -> Value {
    let mut data = source(request);
    data["url"] = request.notification.url.as_str().into();
    data
}

fn object(json: Option<&str>) -> Value {
    let members = json.and_then(|json| serde_json::from_str(json).ok());
    Value::Object(members.unwrap_or_default())
}

/// Sets the title and the body. Anything but an object is replaced.
fn with_text(base: Value, notification: &Notification) -> Value {
    let mut out = if base.is_object() { base } else { json!({}) };
    out["title"] = notification.title.as_str().into();
    if let Some(body) = &notification.body {
        out["body"] = body.as_str().into();
    }
    out
}
