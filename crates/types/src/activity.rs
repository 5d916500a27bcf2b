//! The events of a subject's trace.

use std::net::IpAddr;

use crate::position::Position;

/// The kind of a trace event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TraceKind {
    #[default]
    Connected,
    Subscribed,
    Refused,
    Gap,
    Disconnected,
    /// A device was registered or removed.
    Device,
    PushSent,
    PushSkipped,
    PushFailed,
}

impl TraceKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::Subscribed => "subscribed",
            Self::Refused => "refused",
            Self::Gap => "gap",
            Self::Disconnected => "disconnected",
            Self::Device => "device",
            Self::PushSent => "push_sent",
            Self::PushSkipped => "push_skipped",
            Self::PushFailed => "push_failed",
        }
    }

    /// Parses the result of [`as_str`](Self::as_str).
    pub fn parse(text: &str) -> Option<Self> {
        let all = [
            Self::Connected,
            Self::Subscribed,
            Self::Refused,
            Self::Gap,
            Self::Disconnected,
            Self::Device,
            Self::PushSent,
            Self::PushSkipped,
            Self::PushFailed,
        ];
        all.into_iter().find(|kind| kind.as_str() == text)
    }
}

/// An event as operators see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceEvent {
    /// Increases with each event of a node, also across its restarts.
    pub seq: u64,
    pub time_ms: u64,
    pub kind: TraceKind,
    pub session: Option<String>,
    pub transport: Option<String>,
    pub address: Option<IpAddr>,
    pub client: Option<String>,
    /// A topic or a pattern.
    pub topic: Option<String>,
    pub position: Option<Position>,
    /// An error code, the reason for a gap, or the result of a subscription.
    pub code: Option<String>,
    pub detail: Option<String>,
    /// The last position that a disconnected session was sent in each topic.
    pub positions: Vec<(String, Position)>,
    /// How often the event occurred, from `time_ms` to `last_ms`.
    pub count: u32,
    pub last_ms: u64,
}
