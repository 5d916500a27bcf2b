//! The JSON bodies of the admin API, as `docs/admin-api.md` describes them. Times are in the format
//! of RFC 3339.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The rules of a pattern or topic (protocol section 10). Durations are text such as `30d`, and
/// sizes are in bytes. Start from `RuleSet::default()`, in which all are unset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RuleSet {
    pub class: Option<String>,
    pub retain_count: Option<u64>,
    pub retain_bytes: Option<u64>,
    pub retain_age: Option<String>,
    pub retain_last: Option<u64>,
    pub max_payload: Option<u64>,
    pub slow: Option<String>,
    pub slow_lag: Option<u64>,
    pub dedup_age: Option<String>,
    pub html: Option<String>,
    pub forget_after: Option<String>,
    // Nodes of earlier releases refuse the name, even with `null`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push_after: Option<String>,
}

/// A pattern and its rules.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Rule {
    pub pattern: String,
    #[serde(flatten)]
    pub rules: RuleSet,
}

/// All rules of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct RuleList {
    /// The least specific pattern is first.
    pub rules: Vec<Rule>,
    pub defaults: RuleSet,
    /// `on_use` if a publish creates its topic, and otherwise `explicit`.
    pub create: String,
}

/// The confirmation that a pattern has no rules any more.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Deleted {
    pub pattern: String,
}

/// A page of topics.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Topics {
    pub topics: Vec<Topic>,
    pub more: bool,
}

/// A topic and what it retains.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Topic {
    pub topic: String,
    pub class: String,
    pub start: String,
    pub head: String,
    pub messages: u64,
    pub bytes: u64,
    /// The rules in effect.
    pub rules: RuleSet,
    /// The rules that it was created with.
    pub own: RuleSet,
}

/// A node that did not respond, so that the result lacks its part.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Unresponsive {
    pub node: String,
    pub reason: String,
}

/// A page of sessions.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Sessions {
    pub sessions: Vec<Session>,
    pub more: bool,
    pub unresponsive: Vec<Unresponsive>,
}

/// An open connection of a client.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Session {
    pub session: String,
    pub node: String,
    pub transport: String,
    pub subject: Option<String>,
    pub address: Option<String>,
    pub agent: Option<String>,
    pub name: Option<String>,
    /// The first ten of its `topic_count` topics.
    pub topics: Vec<SessionTopic>,
    pub topic_count: u64,
    #[serde(default)]
    pub patterns: Vec<String>,
    #[serde(default)]
    pub joins: Vec<String>,
    pub delivered: u64,
    pub waiting_bytes: u64,
    pub age_ms: u64,
    pub quiet_ms: Option<u64>,
}

/// How far a session has been sent a topic.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct SessionTopic {
    pub topic: String,
    pub position: Option<String>,
    pub lag: Option<u64>,
}

/// The result of closing sessions.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Disconnected {
    /// Sessions that an attempt with a lost response has closed are not counted.
    pub closed: u64,
    pub unresponsive: Vec<Unresponsive>,
}

/// What recently happened to a subject.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Trace {
    pub events: Vec<TraceEvent>,
    pub more: bool,
    /// Pass this to `after` for the events that follow.
    pub cursor: String,
    /// The time from which the trace is complete.
    pub since: Option<String>,
    pub unresponsive: Vec<Unresponsive>,
}

/// An event of a trace.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct TraceEvent {
    pub time: String,
    pub node: String,
    /// `connected`, `subscribed`, `refused`, `gap`, `disconnected`, `device`, `push_sent`,
    /// `push_skipped` or `push_failed`.
    pub kind: String,
    pub session: Option<String>,
    pub transport: Option<String>,
    pub address: Option<String>,
    pub client: Option<String>,
    pub topic: Option<String>,
    pub position: Option<String>,
    pub code: Option<String>,
    pub detail: Option<String>,
    /// How often it happened, if it was repeated.
    pub count: Option<u64>,
    /// At a disconnect, the last position written for each topic.
    #[serde(default)]
    pub positions: BTreeMap<String, String>,
}

/// The confirmation of a revocation.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Revoked {
    pub subject: String,
    /// Tokens issued up to this time, in milliseconds since the Unix epoch, are invalid.
    pub revoked_ms: u64,
    /// When tokens without `iat` are accepted again, if the request had a duration.
    pub ends_ms: Option<u64>,
}

/// A page of revocations.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Revocations {
    pub revocations: Vec<RevokedSubject>,
    pub more: bool,
}

/// The revocation of a subject. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct RevokedSubject {
    pub subject: String,
    /// Tokens issued up to this time are invalid.
    pub revoked_ms: u64,
    /// Tokens without `iat` are refused until this time.
    pub ends_ms: u64,
    /// Whether it has a duration. Without one, tokens with neither `iat` nor `exp` stay refused.
    pub limited: bool,
}

/// The confirmation that a subject has no revocation any more.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Lifted {
    pub subject: String,
    /// False if it had none.
    pub lifted: bool,
}
