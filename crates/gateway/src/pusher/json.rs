//! Reads JSON in the forms that Pusher's SDKs write.

use fanfare_core::receipt::Refusal;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::problem::invalid;

/// The content of a string, or any other value as it was written.
pub(super) struct Text(pub(super) String);

impl Text {
    pub(super) fn empty_object() -> Self {
        Self("{}".to_owned())
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = <&RawValue>::deserialize(deserializer)?.get();
        match json.starts_with('"') {
            true => serde_json::from_str(json)
                .map(Self)
                .map_err(|_| D::Error::custom("a string has half of a surrogate pair")),
            false => Ok(Self(json.to_owned())),
        }
    }
}

/// Parses an object. `what` names it in the error.
pub(super) fn object<'a, T: Deserialize<'a>>(json: &'a [u8], what: &str) -> Result<T, Refusal> {
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err(invalid(format!("{what} must be a JSON object in UTF-8")));
    }
    // The parser's message may quote a value of any length.
    serde_json::from_slice(json)
        .map_err(|why| invalid(format!("{what} is not valid: {:.200}", why.to_string())))
}
