//! The field `replay` of an audit line, which is what `fanfare audit replay` reads.
//!
//! Logs outlive releases, so a member may be added, but none may change its meaning. Names and
//! positions are in their text forms, and times in Unix milliseconds.

use serde::{Deserialize, Serialize};

/// The cluster of an audit line, and what a restore must repeat for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Record {
    pub cluster: String,
    /// The first cluster with this history.
    pub lineage: String,
    /// When the request began. Nothing newer is withdrawn again.
    pub at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withdrawal: Option<Withdrawal>,
}

/// A change that took access or data away, or the lifting of one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Withdrawal {
    /// The subject is that of a user or of a tenant. `push_topics` are the patterns that its devices
    /// lose, where an empty list means all.
    Tokens {
        subject: String,
        revoked_ms: u64,
        ends_ms: Option<u64>,
        other_ms: Option<u64>,
        push_topics: Option<Vec<String>>,
    },
    /// Lifts the revocations up to `revoked_ms`.
    Lift {
        subject: String,
        revoked_ms: u64,
    },
    /// A name can be used again, so `made_ms` tells which key or hook is meant.
    Key {
        name: String,
        made_ms: Option<u64>,
    },
    Hook {
        name: String,
        made_ms: Option<u64>,
    },
    Tenant {
        tenant: String,
    },
    /// A snapshot can have messages of the author that had expired or were replaced when the others
    /// were deleted.
    Author {
        author: String,
        pattern: String,
        before_ms: u64,
    },
    /// The forgotten topics of a pattern.
    Forgotten {
        pattern: String,
    },
    Topic {
        topic: String,
        head: Option<String>,
    },
    Trim {
        topic: String,
        through: String,
    },
    Messages {
        topic: String,
        epoch: u64,
        offsets: Vec<u64>,
        announce: bool,
    },
    /// The device follows nothing but the `kept` topics, and those only for this subject.
    Logout {
        device: String,
        subject: String,
        kept: Vec<String>,
    },
    Devices(DeviceRemoval),
}

/// The registrations that a filter selects in a range of device IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeviceRemoval {
    pub subject: Option<String>,
    pub device: Option<String>,
    pub topics: Vec<String>,
    pub before_ms: Option<u64>,
    pub after: Option<String>,
    pub through: Option<String>,
}
