//! Parses registrations and receipts. Their members stay untyped at first, so that an error names
//! the one that is wrong, and never quotes an address or a key.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fanfare_core::code::Code;
use fanfare_core::name::{BadTopicName, TopicName};
use fanfare_core::position::Position;
use fanfare_core::push::device::{PushAddress, WebAddress};
use fanfare_core::receipt::Refusal;
use serde::Deserialize;
use serde_json::Value;
use url::Url;

use crate::v1::json_body::{self, invalid};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Registration {
    topics: Value,
    web: Option<Value>,
    fcm: Option<Value>,
    apns: Option<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Receipt {
    topic: Value,
    position: Value,
}

/// Returns a device's address, and its topics without repeats.
pub(super) fn registration(
    body: &[u8],
    origin: Option<&str>,
) -> Result<(PushAddress, Vec<TopicName>), Refusal> {
    let example = r#"{"topics":["news"],"fcm":{"token":"TOKEN"}}"#;
    let Registration {
        topics,
        web,
        fcm,
        apns,
    } = json_body::parse(body, example)?;
    let address = match (web, fcm, apns) {
        (Some(web), None, None) => PushAddress::Web(web_address(&web, origin)?),
        (None, Some(fcm), None) => match (&fcm["token"], &fcm["fid"]) {
            (Value::String(token), Value::Null) => PushAddress::FcmToken(token.clone()),
            (Value::Null, Value::String(fid)) => PushAddress::FcmInstallation(fid.clone()),
            _ => return Err(invalid("fcm", "`fcm` needs one string: `token` or `fid`")),
        },
        (None, None, Some(apns)) => PushAddress::Apns(text(&apns["token"], "apns.token")?.into()),
        _ => {
            return Err(invalid(
                "body",
                "send exactly one of `web`, `fcm` and `apns`",
            ));
        }
    };
    let Ok(names) = Vec::<&str>::deserialize(&topics) else {
        let why = "`topics` must be a list of topic names; an empty list removes the device";
        return Err(invalid("topics", why));
    };
    let mut known = BTreeSet::new();
    let names = names.into_iter().filter(|name| known.insert(*name));
    let topics = names.map(|name| topic_name(name, "topics"));
    Ok((address, topics.collect::<Result<_, _>>()?))
}

pub(super) fn receipt(body: &[u8]) -> Result<(TopicName, Position), Refusal> {
    let example = r#"{"topic":"news","position":"9-42"}"#;
    let Receipt { topic, position } = json_body::parse(body, example)?;
    let topic = topic_name(text(&topic, "topic")?, "topic")?;
    let position = text(&position, "position")?.parse::<Position>();
    Ok((topic, position.map_err(|why| invalid("position", why))?))
}

fn web_address(web: &Value, origin: Option<&str>) -> Result<WebAddress, Refusal> {
    let origin = origin.and_then(|origin| Url::parse(origin).ok());
    let Some(origin) = origin.filter(|url| matches!(url.scheme(), "http" | "https")) else {
        let why = "`web` needs the `Origin` header of an http or https page, against which the \
                   paths in notifications are resolved";
        return Err(invalid("Origin", why));
    };
    Ok(WebAddress {
        endpoint: text(&web["endpoint"], "web.endpoint")?.to_owned(),
        p256dh: key(&web["keys"]["p256dh"], "web.keys.p256dh")?,
        auth: key(&web["keys"]["auth"], "web.keys.auth")?,
        origin: origin.origin().ascii_serialization(),
    })
}

/// Decodes base64url, and also the standard base64 of pages that encode their keys with `btoa`.
fn key<const N: usize>(value: &Value, field: &str) -> Result<[u8; N], Refusal> {
    let encoded = text(value, field)?.trim_end_matches('=');
    let bytes = URL_SAFE_NO_PAD.decode(encoded.replace('+', "-").replace('/', "_"));
    let key = bytes.ok().and_then(|bytes| bytes.try_into().ok());
    key.ok_or_else(|| invalid(field, format!("`{field}` must be {N} bytes in base64url")))
}

fn topic_name(name: &str, field: &str) -> Result<TopicName, Refusal> {
    let refuse = |why: BadTopicName| Refusal::new(Code::InvalidTopic, why.explain(name));
    name.parse().map_err(|why| refuse(why).field(field))
}

fn text<'a>(value: &'a Value, field: &str) -> Result<&'a str, Refusal> {
    let missing = || invalid(field, format!("`{field}` is required and must be a string"));
    value.as_str().ok_or_else(missing)
}
