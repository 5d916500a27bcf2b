//! What clients send. Names and tags are those of `client.proto` in centrifugal/protocol, without
//! the fields that the adapter ignores.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Deserializer, Serialize};

use super::payload;

/// One request. A command without an id and a request is the response to a ping.
#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct Command {
    #[prost(uint32, tag = "1")]
    pub(super) id: u32,
    #[prost(message, optional, tag = "4")]
    pub(super) connect: Option<Connect>,
    #[prost(message, optional, tag = "5")]
    pub(super) subscribe: Option<Subscribe>,
    #[prost(message, optional, tag = "6")]
    pub(super) unsubscribe: Option<Channel>,
    #[prost(message, optional, tag = "7")]
    pub(super) publish: Option<Publish>,
    #[prost(message, optional, tag = "8")]
    pub(super) presence: Option<Channel>,
    #[prost(message, optional, tag = "9")]
    pub(super) presence_stats: Option<Channel>,
    #[prost(message, optional, tag = "10")]
    pub(super) history: Option<History>,
    #[prost(message, optional, tag = "11")]
    pub(super) ping: Option<Ignored>,
    #[prost(message, optional, tag = "12")]
    pub(super) send: Option<Ignored>,
    #[prost(message, optional, tag = "13")]
    pub(super) rpc: Option<Rpc>,
    #[prost(message, optional, tag = "14")]
    pub(super) refresh: Option<Refresh>,
    #[prost(message, optional, tag = "15")]
    pub(super) sub_refresh: Option<SubRefresh>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct Connect {
    #[prost(string, tag = "1")]
    #[serde(deserialize_with = "or_default")]
    pub(super) token: String,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "payload")]
    pub(super) data: Bytes,
    #[prost(btree_map = "string, message", tag = "3")]
    #[serde(deserialize_with = "or_default")]
    pub(super) subs: BTreeMap<String, Subscribe>,
    #[prost(string, tag = "4")]
    #[serde(deserialize_with = "or_default")]
    pub(super) name: String,
    #[prost(string, tag = "5")]
    #[serde(deserialize_with = "or_default")]
    pub(super) version: String,
    #[prost(btree_map = "string, string", tag = "6")]
    #[serde(deserialize_with = "or_default")]
    pub(super) headers: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct Subscribe {
    #[prost(string, tag = "1")]
    pub(super) channel: String,
    #[prost(string, tag = "2")]
    #[serde(deserialize_with = "or_default")]
    pub(super) token: String,
    #[prost(bool, tag = "3")]
    #[serde(deserialize_with = "or_default")]
    pub(super) recover: bool,
    #[prost(string, tag = "6")]
    #[serde(deserialize_with = "or_default")]
    pub(super) epoch: String,
    #[prost(uint64, tag = "7")]
    #[serde(deserialize_with = "or_default")]
    pub(super) offset: u64,
    #[prost(bytes = "bytes", tag = "8")]
    #[serde(with = "payload")]
    pub(super) data: Bytes,
    #[prost(bool, tag = "11")]
    #[serde(deserialize_with = "or_default")]
    pub(super) join_leave: bool,
    #[prost(message, optional, tag = "13")]
    pub(super) tf: Option<Ignored>,
    #[prost(int64, tag = "14")]
    pub(super) flag: i64,
    #[prost(int32, tag = "15")]
    #[serde(rename = "type")]
    pub(super) kind: i32,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct Channel {
    #[prost(string, tag = "1")]
    pub(super) channel: String,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct Publish {
    #[prost(string, tag = "1")]
    pub(super) channel: String,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "payload")]
    pub(super) data: Bytes,
    #[prost(int32, tag = "3")]
    #[serde(rename = "type")]
    pub(super) kind: i32,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct History {
    #[prost(string, tag = "1")]
    pub(super) channel: String,
    #[prost(int32, tag = "7")]
    #[serde(deserialize_with = "or_default")]
    pub(super) limit: i32,
    #[prost(message, optional, tag = "8")]
    pub(super) since: Option<StreamPosition>,
    #[prost(bool, tag = "9")]
    #[serde(deserialize_with = "or_default")]
    pub(super) reverse: bool,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct Rpc {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "payload")]
    pub(super) data: Bytes,
    #[prost(string, tag = "2")]
    #[serde(deserialize_with = "or_default")]
    pub(super) method: String,
}

/// A position, in which an empty epoch stands for the current one.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StreamPosition {
    #[prost(uint64, tag = "1")]
    #[serde(deserialize_with = "or_default")]
    pub(super) offset: u64,
    #[prost(string, tag = "2")]
    #[serde(deserialize_with = "or_default")]
    pub(super) epoch: String,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct Refresh {
    #[prost(string, tag = "1")]
    #[serde(deserialize_with = "or_default")]
    pub(super) token: String,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(super) struct SubRefresh {
    #[prost(string, tag = "1")]
    pub(super) channel: String,
    #[prost(string, tag = "2")]
    #[serde(deserialize_with = "or_default")]
    pub(super) token: String,
    #[prost(int32, tag = "3")]
    #[serde(rename = "type")]
    pub(super) kind: i32,
}

/// A message whose content does not matter.
#[derive(Clone, PartialEq, Message, Deserialize)]
pub(super) struct Ignored {}

impl Command {
    /// Returns the channel that the request is about. Of several requests in one command, it must
    /// choose the one that the connection runs, or a proxy would be asked about another channel.
    pub(super) fn channel(&self) -> Option<&str> {
        let channels = [
            self.publish.as_ref().map(|request| &*request.channel),
            self.subscribe.as_ref().map(|request| &*request.channel),
            self.unsubscribe.as_ref().map(|request| &*request.channel),
            self.presence.as_ref().map(|request| &*request.channel),
            self.presence_stats
                .as_ref()
                .map(|request| &*request.channel),
            self.history.as_ref().map(|request| &*request.channel),
            self.sub_refresh.as_ref().map(|request| &*request.channel),
        ];
        channels.into_iter().flatten().next()
    }
}

impl Connect {
    /// Parses the only request of a unidirectional client, which has no envelope.
    pub(super) fn from_json(json: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice::<Option<Self>>(json).map(Option::unwrap_or_default)
    }
}

impl Subscribe {
    /// Returns the position to recover from.
    pub(super) fn since(&self) -> Option<StreamPosition> {
        self.recover.then(|| StreamPosition {
            offset: self.offset,
            epoch: self.epoch.clone(),
        })
    }

    /// Returns true if the client wants an error when it cannot recover (`getState` in the SDKs).
    pub(super) fn must_recover(&self) -> bool {
        self.recover && self.flag & 2 != 0
    }
}

/// Treats `null` like a missing member.
pub(super) fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
