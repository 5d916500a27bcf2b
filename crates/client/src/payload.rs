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
mod tests;
