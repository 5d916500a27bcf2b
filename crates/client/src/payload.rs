//! The payload of a message: text, JSON or bytes, with its content type.

use std::borrow::Cow;

use bytes::Bytes;
use fanfare_types::message::ContentType;
use serde::Serialize;
use serde_json::Value;

use crate::error::Error;

/// The payload of a message. Text, bytes and JSON values convert into one, as in
/// `client.publish("news", "hello")`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payload {
    pub(crate) content_type: ContentType,
    pub(crate) bytes: Bytes,
}

impl Payload {
    /// Creates a payload with a media type, such as `image/png`.
    pub fn new(content_type: &str, bytes: impl Into<Bytes>) -> Result<Self, Error> {
        Ok(Self {
            content_type: content_type.parse()?,
            bytes: bytes.into(),
        })
    }

    /// Serializes a value as JSON. As in `serde_json`, NaN and infinite numbers become `null`.
    pub fn json(value: &impl Serialize) -> Result<Self, Error> {
        let json = serde_json::to_vec(value).map_err(|why| Error::invalid("data", &why))?;
        Ok(Self::known(ContentType::JSON, json))
    }

    fn known(content_type: &str, bytes: impl Into<Bytes>) -> Self {
        Self {
            // The constants of `ContentType` always parse.
            content_type: content_type.parse().unwrap_or_default(),
            bytes: bytes.into(),
        }
    }
}

/// Implements `From` for each type, given its content type and its conversion to bytes.
macro_rules! payloads {
    ($($kind:ty, $content_type:expr, $bytes:expr;)*) => {$(
        impl From<$kind> for Payload {
            fn from(value: $kind) -> Self {
                Self::known($content_type, $bytes(value))
            }
        }
    )*};
}

payloads! {
    String, ContentType::TEXT, Bytes::from;
    &String, ContentType::TEXT, |text: &String| text.clone();
    &str, ContentType::TEXT, str::to_owned;
    Cow<'_, str>, ContentType::TEXT, Cow::into_owned;
    Value, ContentType::JSON, |json: Value| json.to_string();
    &Value, ContentType::JSON, Value::to_string;
    Bytes, ContentType::BYTES, Bytes::from;
    Vec<u8>, ContentType::BYTES, Bytes::from;
    &[u8], ContentType::BYTES, Bytes::copy_from_slice;
}

impl<const N: usize> From<&[u8; N]> for Payload {
    fn from(bytes: &[u8; N]) -> Self {
        bytes.as_slice().into()
    }
}

#[cfg(test)]
mod tests {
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
}
