//! Everything that a session sends to its client, apart from messages and gaps.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::Resumed;
use fanfare_core::name::TopicName;
use fanfare_core::presence::MemberId;
use fanfare_core::receipt::{Receipt, Refusal};

/// A response to the command with the same `id`, or a notification.
///
/// A session that is not interactive sends only `Subscribed`, `Heartbeat` and `Disconnect`.
#[derive(Clone, Debug)]
pub enum Event {
    Welcome(Welcome),
    /// Delivery of a topic begins. `cursor` is the session's cursor at this point.
    Subscribed {
        id: Option<u64>,
        topic: TopicName,
        resumed: Resumed,
        cursor: Option<String>,
    },
    /// Delivery of a topic has ended. `why` is set unless the client asked for it.
    Unsubscribed {
        id: Option<u64>,
        topic: TopicName,
        why: Option<Refusal>,
    },
    /// The session is a member of a topic. `member` is `None` for a guest.
    Joined {
        id: u64,
        topic: TopicName,
        member: Option<MemberId>,
    },
    /// The session is no longer a member of a topic. `why` is set unless the client asked for it.
    Left {
        id: Option<u64>,
        topic: TopicName,
        why: Option<Refusal>,
    },
    Published {
        id: u64,
        receipt: Receipt,
    },
    Refreshed {
        id: u64,
        expires_in_ms: Option<u64>,
    },
    Pong {
        id: Option<u64>,
    },
    /// A command has failed. The session continues.
    Error {
        id: Option<u64>,
        refusal: Refusal,
    },
    Heartbeat,
    /// The last event of a session. The wire appends whatever ends its stream.
    Disconnect {
        why: Refusal,
        cursor: Option<String>,
    },
}

/// Confirms that an interactive session is open.
#[derive(Clone, Debug)]
pub struct Welcome {
    pub id: Option<u64>,
    /// The session's id, as operators see it.
    pub session: String,
    pub node: String,
    pub heartbeat: Duration,
    /// The time until the credentials expire.
    pub expires_in_ms: Option<u64>,
    /// The cluster's feature level.
    pub level: u32,
    pub max_topics: usize,
    pub max_frame: usize,
    pub max_payload: u64,
    pub max_in_flight: usize,
}

impl Event {
    /// Returns the error code, if the event reports a refusal.
    pub(super) fn code(&self) -> Option<Code> {
        match self {
            Self::Disconnect { why, .. } | Self::Error { refusal: why, .. } => Some(why.code),
            Self::Unsubscribed { why, .. } | Self::Left { why, .. } => Some(why.as_ref()?.code),
            Self::Welcome(_)
            | Self::Subscribed { .. }
            | Self::Joined { .. }
            | Self::Published { .. }
            | Self::Refreshed { .. }
            | Self::Pong { .. }
            | Self::Heartbeat => None,
        }
    }
}
