//! Parses the member `notification` of a payload. An edge checks it before it sends a draft, and
//! the leader reads it to push the message, so both ends must agree on this format.

use std::collections::BTreeMap;

use fanfare_core::push::notification::Notification;
use serde_json::Value;
use serde_json::value::RawValue;

/// The maximum size as compact JSON. Providers allow 4,096 bytes for the whole message.
const MAX_BYTES: usize = 2_000;
/// Four weeks, which is the limit of FCM.
const MAX_TTL_S: u32 = 2_419_200;

/// Returns the notification, or `None` unless the payload is a JSON object with that member. The
/// error is a message for the publisher.
pub fn parse(payload: &[u8]) -> Result<Option<Notification>, String> {
    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(payload).unwrap_or_default();
    let Some(raw) = members.get("notification") else {
        return Ok(None);
    };
    let value: Value = serde_json::from_str(raw.get())
        .map_err(|error| format!("`notification` cannot be read: {error}"))?;
    let size = value.to_string().len();
    if size > MAX_BYTES {
        return Err(format!(
            "`notification` can have at most {MAX_BYTES} bytes as compact JSON, but has {size}"
        ));
    }
    let mut notification = Notification::new("");
    for (name, value) in value.as_object().into_iter().flatten() {
        set(&mut notification, name, value)
            .map_err(|why| format!("`notification.{}` {why}", name.escape_debug()))?;
    }
    match notification.title.is_empty() {
        true => Err("`notification` must be an object with a `title` that is not empty".to_owned()),
        false => Ok(Some(notification)),
    }
}

fn set(out: &mut Notification, name: &str, value: &Value) -> Result<(), &'static str> {
    match name {
        // Many serializers write `null` for a value that is not set.
        "body" | "url" | "icon" | "tag" | "ttl" | "aps" | "android" if value.is_null() => {}
        "title" => out.title = text(value)?,
        "body" => out.body = Some(text(value)?),
        "url" => out.url = path(value)?,
        "icon" => out.icon = Some(path(value)?),
        "tag" => out.tag = Some(text(value)?).filter(|tag| !tag.is_empty()),
        "ttl" => out.ttl_s = ttl(value)?,
        "aps" => out.aps = Some(object(value)?),
        "android" => out.android = Some(object(value)?),
        _ => return Err("is unknown: use title, body, url, icon, tag, ttl, aps or android"),
    }
    Ok(())
}

fn text(value: &Value) -> Result<String, &'static str> {
    value.as_str().map(str::to_owned).ok_or("must be a string")
}

/// Browsers read `\` as `/` and skip tabs and line breaks, so either could lead to another site.
fn path(value: &Value) -> Result<String, &'static str> {
    let path = text(value)?;
    let is_local = path.starts_with('/')
        && !path.starts_with("//")
        && !path.contains(|letter: char| letter == '\\' || letter.is_control());
    let why = "must be a path such as /orders/7: one `/` first, no `\\`, no control characters";
    is_local.then_some(path).ok_or(why)
}

fn ttl(value: &Value) -> Result<u32, &'static str> {
    let is_valid = |ttl: &f64| ttl.fract() == 0.0 && (1.0..=f64::from(MAX_TTL_S)).contains(ttl);
    let seconds = value.as_f64().filter(is_valid).map(|ttl| ttl as u32);
    seconds.ok_or("must be a whole number of seconds from 1 to 2419200")
}

fn object(value: &Value) -> Result<String, &'static str> {
    let json = value.is_object().then(|| value.to_string());
    json.ok_or("must be an object")
}

#[cfg(test)]
mod tests;
