//! What clients receive. Names and tags are those of `client.proto` in centrifugal/protocol,
//! without the fields that the adapter never sets.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{Message, Oneof};
use serde::{Deserialize, Serialize};

use super::payload;

/// The response to the command with this id, or a push. An empty reply is a ping.
#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Reply {
    #[prost(uint32, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) id: u32,
    #[prost(oneof = "Body", tags = "2, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15")]
    #[serde(flatten)]
    pub(super) body: Option<Body>,
}

#[derive(Clone, PartialEq, Oneof, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Body {
    #[prost(message, tag = "2")]
    Error(Error),
    #[prost(message, tag = "4")]
    Push(Push),
    #[prost(message, tag = "5")]
    Connect(Connected),
    #[prost(message, tag = "6")]
    Subscribe(Subscribed),
    #[prost(message, tag = "7")]
    Unsubscribe(Empty),
    #[prost(message, tag = "8")]
    Publish(Empty),
    #[prost(message, tag = "9")]
    Presence(Presence),
    #[prost(message, tag = "10")]
    PresenceStats(PresenceStats),
    #[prost(message, tag = "11")]
    History(History),
    #[prost(message, tag = "12")]
    Ping(Empty),
    #[prost(message, tag = "13")]
    Rpc(RpcResult),
    #[prost(message, tag = "14")]
    Refresh(Refreshed),
    #[prost(message, tag = "15")]
    SubRefresh(Expiry),
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Push {
    #[prost(string, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) channel: String,
    #[prost(oneof = "PushEvent", tags = "4, 5, 6, 7, 8, 9, 11, 12")]
    #[serde(flatten)]
    pub(super) event: Option<PushEvent>,
}

#[derive(Clone, PartialEq, Oneof, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PushEvent {
    #[prost(message, tag = "4")]
    Pub(Publication),
    #[prost(message, tag = "5")]
    Join(MemberChange),
    #[prost(message, tag = "6")]
    Leave(MemberChange),
    #[prost(message, tag = "7")]
    Unsubscribe(Unsubscribed),
    #[prost(message, tag = "8")]
    Message(Notice),
    #[prost(message, tag = "9")]
    Subscribe(ServerSubscribed),
    #[prost(message, tag = "11")]
    Disconnect(Disconnected),
    #[prost(message, tag = "12")]
    Refresh(Expiry),
}

#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Error {
    #[prost(uint32, tag = "1")]
    pub(super) code: u32,
    #[prost(string, tag = "2")]
    pub(super) message: String,
    #[prost(bool, tag = "3")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) temporary: bool,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Connected {
    #[prost(string, tag = "1")]
    pub(super) client: String,
    #[prost(string, tag = "2")]
    pub(super) version: String,
    #[prost(bool, tag = "3")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) expires: bool,
    #[prost(uint32, tag = "4")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) ttl: u32,
    #[prost(bytes = "bytes", tag = "5")]
    #[serde(skip_serializing_if = "is_default", with = "payload")]
    pub(super) data: Bytes,
    #[prost(btree_map = "string, message", tag = "6")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) subs: BTreeMap<String, Subscribed>,
    #[prost(uint32, tag = "7")]
    pub(super) ping: u32,
    #[prost(bool, tag = "8")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) pong: bool,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Subscribed {
    #[prost(bool, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) expires: bool,
    #[prost(uint32, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) ttl: u32,
    #[prost(bool, tag = "3")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) recoverable: bool,
    #[prost(string, tag = "6")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) epoch: String,
    #[prost(bool, tag = "8")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) recovered: bool,
    #[prost(uint64, tag = "9")]
    pub(super) offset: u64,
    #[prost(bool, tag = "10")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) positioned: bool,
    #[prost(bytes = "bytes", tag = "11")]
    #[serde(skip_serializing_if = "is_default", with = "payload")]
    pub(super) data: Bytes,
    #[prost(bool, tag = "12")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) was_recovering: bool,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct ServerSubscribed {
    #[prost(bool, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) recoverable: bool,
    #[prost(string, tag = "4")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) epoch: String,
    #[prost(uint64, tag = "5")]
    pub(super) offset: u64,
    #[prost(bool, tag = "6")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) positioned: bool,
    #[prost(bytes = "bytes", tag = "7")]
    #[serde(skip_serializing_if = "is_default", with = "payload")]
    pub(super) data: Bytes,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Unsubscribed {
    #[prost(uint32, tag = "2")]
    pub(super) code: u32,
    #[prost(string, tag = "3")]
    pub(super) reason: String,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Disconnected {
    #[prost(uint32, tag = "1")]
    pub(super) code: u32,
    #[prost(string, tag = "2")]
    pub(super) reason: String,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct RpcResult {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(skip_serializing_if = "is_default", with = "payload")]
    pub(super) data: Bytes,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Publication {
    #[prost(bytes = "bytes", tag = "4")]
    #[serde(with = "payload")]
    pub(super) data: Bytes,
    #[prost(message, optional, tag = "5")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) info: Option<ClientInfo>,
    #[prost(uint64, tag = "6")]
    pub(super) offset: u64,
    #[prost(btree_map = "string, string", tag = "7")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) tags: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct ClientInfo {
    #[prost(string, tag = "1")]
    pub(super) user: String,
    #[prost(string, tag = "2")]
    pub(super) client: String,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(skip_serializing_if = "is_default", with = "payload")]
    pub(super) conn_info: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    #[serde(skip_serializing_if = "is_default", with = "payload")]
    pub(super) chan_info: Bytes,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct MemberChange {
    #[prost(message, optional, tag = "1")]
    pub(super) info: Option<ClientInfo>,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Notice {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "payload")]
    pub(super) data: Bytes,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Presence {
    #[prost(btree_map = "string, message", tag = "1")]
    pub(super) presence: BTreeMap<String, ClientInfo>,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct PresenceStats {
    #[prost(uint32, tag = "1")]
    pub(super) num_clients: u32,
    #[prost(uint32, tag = "2")]
    pub(super) num_users: u32,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct History {
    #[prost(message, repeated, tag = "1")]
    pub(super) publications: Vec<Publication>,
    #[prost(string, tag = "2")]
    pub(super) epoch: String,
    #[prost(uint64, tag = "3")]
    pub(super) offset: u64,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Refreshed {
    #[prost(string, tag = "1")]
    pub(super) client: String,
    #[prost(bool, tag = "3")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) expires: bool,
    #[prost(uint32, tag = "4")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) ttl: u32,
}

/// The seconds after which a client must refresh a token.
#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Expiry {
    #[prost(bool, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) expires: bool,
    #[prost(uint32, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    pub(super) ttl: u32,
}

#[derive(Clone, PartialEq, Message, Serialize)]
pub(super) struct Empty {}

impl Reply {
    pub(super) fn new(id: u32, body: Body) -> Self {
        Self {
            id,
            body: Some(body),
        }
    }

    pub(super) fn push(channel: &str, event: PushEvent) -> Self {
        Self::new(
            0,
            Body::Push(Push {
                channel: channel.to_owned(),
                event: Some(event),
            }),
        )
    }

    /// Returns the last push of a stream, which has no close code.
    pub(super) fn disconnect(code: u16, reason: &str) -> Self {
        let close = Disconnected {
            code: code.into(),
            reason: reason.to_owned(),
        };
        Self::push("", PushEvent::Disconnect(close))
    }
}

impl From<Subscribed> for ServerSubscribed {
    fn from(
        Subscribed {
            recoverable,
            epoch,
            offset,
            positioned,
            data,
            ..
        }: Subscribed,
    ) -> Self {
        Self {
            recoverable,
            epoch,
            offset,
            positioned,
            data,
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
