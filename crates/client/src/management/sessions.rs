//! Sessions and traces.

use std::collections::BTreeMap;
use std::fmt::Display;

use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::{Management, Paged, Request};

impl Management {
    /// Lists a page of open sessions.
    pub fn sessions(&self) -> Request<Sessions> {
        self.request(Method::GET, "sessions")
    }

    /// Closes all sessions of a subject. Its tokens stay valid unless you revoke them.
    pub fn disconnect(&self, subject: impl Display) -> Request<Disconnected> {
        self.post("disconnect", &json!({ "subject": subject.to_string() }))
    }

    /// Closes those sessions of a subject that subscribe to a topic.
    pub fn disconnect_from(
        &self,
        subject: impl Display,
        topic: impl Display,
    ) -> Request<Disconnected> {
        let body = json!({ "subject": subject.to_string(), "topic": topic.to_string() });
        self.post("disconnect", &body)
    }

    /// Closes the session with this id.
    pub fn disconnect_session(&self, session: &str) -> Request<Disconnected> {
        self.post("disconnect", &json!({ "session": session }))
    }

    /// Lists what recently happened to a subject, the oldest event first.
    pub fn trace(&self, subject: impl Display) -> Request<Trace> {
        self.request(Method::GET, "trace").with("subject", subject)
    }
}

impl Paged for Sessions {}
impl Paged for Trace {}

impl Request<Sessions> {
    /// Lists only the sessions of this subject.
    pub fn subject(self, subject: impl Display) -> Self {
        self.with("subject", subject)
    }

    /// Lists only sessions that subscribe to this topic.
    pub fn topic(self, topic: impl Display) -> Self {
        self.with("topic", topic)
    }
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
