//! The form in which a client's details are stored in a message's tags and in a member's data.

use std::ops::Not;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::payload::{Base64, either};
use super::reply::ClientInfo;

/// What a backend's `override` hides of a member from Centrifugo's clients.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Visibility {
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) unlisted: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) unannounced: bool,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    #[serde(skip_serializing_if = "String::is_empty")]
    user: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    client: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    conn_info: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    b64conn_info: Option<Base64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    chan_info: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    b64chan_info: Option<Base64>,
    #[serde(flatten, skip_deserializing)]
    visibility: Visibility,
}

/// Returns a JSON object with the fields that are not empty.
pub(super) fn store(info: ClientInfo) -> String {
    store_member(info, Visibility::default())
}

pub(super) fn store_member(info: ClientInfo, visibility: Visibility) -> String {
    let (conn_info, b64conn_info) = split(info.conn_info);
    let (chan_info, b64chan_info) = split(info.chan_info);
    let stored = Stored {
        user: info.user,
        client: info.client,
        conn_info,
        b64conn_info,
        chan_info,
        b64chan_info,
        visibility,
    };
    serde_json::to_string(&stored).expect("the fields are plain JSON values")
}

pub(super) fn load(json: &str) -> Option<ClientInfo> {
    let stored: Stored = serde_json::from_str(json)
        .ok()
        .filter(|_| json.starts_with('{'))?;
    Some(ClientInfo {
        user: stored.user,
        client: stored.client,
        conn_info: either(stored.conn_info.as_ref(), stored.b64conn_info.as_ref()),
        chan_info: either(stored.chan_info.as_ref(), stored.b64chan_info.as_ref()),
    })
}

fn split(bytes: Bytes) -> (Option<Value>, Option<Base64>) {
    match serde_json::from_slice(&bytes) {
        Ok(json) => (Some(json), None),
        Err(_) => (None, (!bytes.is_empty()).then_some(Base64(bytes))),
    }
}
