//! The JSON forms of an application's bytes: embedded, or as base64 in a member such as `b64data`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

/// Embeds JSON, and writes other bytes as a base64 string.
pub(super) fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    match serde_json::from_slice::<&RawValue>(bytes) {
        Ok(json) => json.serialize(serializer),
        Err(_) => Base64(bytes.clone()).serialize(serializer),
    }
}

/// Reads any JSON value as it was written.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    <&RawValue>::deserialize(deserializer).map(|json| Bytes::copy_from_slice(json.get().as_bytes()))
}

/// Returns the bytes of a pair of members such as `info` and `b64info`, which are empty without both.
pub(super) fn either(json: Option<&Value>, base64: Option<&Base64>) -> Bytes {
    match base64 {
        Some(Base64(bytes)) if !bytes.is_empty() => bytes.clone(),
        _ => json.map(Value::to_string).unwrap_or_default().into(),
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Base64(pub(super) Bytes);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Some encoders wrap their lines.
        let text = String::deserialize(deserializer)?.replace(['\r', '\n'], "");
        let bytes = STANDARD
            .decode(text)
            .map_err(|_| D::Error::custom("expected standard base64 with padding"))?;
        Ok(Self(bytes.into()))
    }
}
