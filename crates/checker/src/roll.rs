//! The parts of observations about presence (docs/presence.md): what a list, a change or an answer
//! says, how a visit ends, and what can be wrong with a node.

use serde::{Deserialize, Serialize};

/// What a list, a change or an answer says. What it does not have is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Roll {
    /// Members and guests. `None`: it is settling.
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

/// A member that a [`Roll`] names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    pub id: String,
    /// Spelled as in `join`: the JSON without white space, or a hash of that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
}

/// How a visit ended, which decides for how long its member may stay (C31).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Parting {
    /// `left` came. Written then.
    Left,
    /// The connection ended, and its node can see that or is dead: the client closed it, or was
    /// told of its end. Also a join that was refused, or got no answer.
    Closed,
    /// The node may not know: the client fell silent, or its last packets may have been lost. The
    /// member is gone within so many ms: 60,000 or 105,000, by the transport.
    Silent { within_ms: u64 },
    /// A poll with this `stay` was answered or, if no `joined` was written, given up.
    Polled { stay_ms: u64 },
}

/// What is wrong with a node. While most of a shard's replicas may be in trouble, graces rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    /// It is killed, stopped or drained: its connections end. Over when it has been started again.
    Down,
    /// It may not reach other nodes, or be too slow for them, but its clients reach it. Said of a
    /// node that is cut off from all, and of both ends of a single link.
    Cut,
    /// The same, and it may not hear its clients either: it is paused, or has no network at all.
    Stalled,
    /// Its disk is full or slow, so it may not count for a majority. Clients and leaders reach it.
    Disk,
    /// Its wall clock is wrong, so the `time` of messages says nothing.
    Clock,
}
