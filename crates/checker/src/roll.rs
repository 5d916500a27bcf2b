//! The types in presence observations (docs/presence.md): the contents of a list, change or query
//! response, how a visit ends, and node faults.

use serde::{Deserialize, Serialize};

/// The contents of a member list, a change or a query response. Absent fields are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Roll {
    /// The number of members and guests. `None` while the list is settling.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    pub guests: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<Named>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub joined: Vec<Named>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub updated: Vec<Named>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<String>,
}

/// A member in a [`Roll`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    pub id: String,
    /// In the same form as in `join`: the JSON without whitespace, or a hash of that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
}

/// How a visit ended, which determines how long its member may stay listed (C31).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Parting {
    /// The client received `left`. The event is written at that time.
    Left,
    /// The connection ended, and its node can detect that or is dead: the client closed it, or was
    /// notified of its end. Also used for a join that was rejected or got no response.
    Closed,
    /// The node may not know: the client went silent, or its last packets may have been lost. The
    /// member is removed within `within_ms`, which is 60,000 or 105,000 depending on the transport.
    Silent { within_ms: u64 },
    /// A poll with this `stay` returned or, if no `joined` was written, was abandoned.
    Polled { stay_ms: u64 },
}

/// A fault of a node. Grace periods pause while a majority of a shard's replicas may be faulty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    /// The node is killed, stopped or drained, and its connections end. The fault is over once it
    /// has been restarted.
    Down,
    /// The node may be unable to reach other nodes, or be too slow for them, but its clients reach
    /// it. This is recorded for a fully partitioned node, and for both ends of a single cut link.
    Cut,
    /// Like `Cut`, but its clients may not reach it either: it is paused, or has no network at all.
    Stalled,
    /// Its disk is full or slow, so it may not count towards a majority. Clients and leaders reach
    /// it.
    Disk,
    /// Its wall clock is wrong, so the `time` of messages is meaningless.
    Clock,
}
