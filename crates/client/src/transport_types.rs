//! The public types of transports: their names, and what they report about a topic.

use std::fmt;
use std::str::FromStr;

use fanfare_protocol::json::note;
use fanfare_protocol::spelling::{AnswerKind, Named};
use fanfare_types::code::{Code, WireCode};
use fanfare_types::end::EndReason;
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;

/// The transport over which a subscriber receives items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// A WebSocket.
    Ws,
    /// Server-sent events.
    Sse,
    /// Polls that wait for the next message.
    LongPoll,
    /// Polls that return at once, repeated at an interval.
    Poll,
    /// A streaming HTTP response of newline-delimited JSON.
    Tail,
    /// A gRPC stream.
    Grpc,
}

impl Transport {
    const ALL: [(&'static str, Self); 6] = [
        ("ws", Self::Ws),
        ("sse", Self::Sse),
        ("longpoll", Self::LongPoll),
        ("poll", Self::Poll),
        ("tail", Self::Tail),
        ("grpc", Self::Grpc),
    ];
}

impl FromStr for Transport {
    type Err = BadTransport;

    fn from_str(name: &str) -> Result<Self, BadTransport> {
        let row = Self::ALL.into_iter().find(|row| row.0 == name);
        row.map(|row| row.1)
            .ok_or_else(|| BadTransport(name.to_owned()))
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let row = Self::ALL.into_iter().find(|row| row.1 == *self);
        f.write_str(row.map_or("", |row| row.0))
    }
}

/// The error for an unknown transport name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a transport: use ws, sse, longpoll, poll, tail or grpc")]
pub struct BadTransport(String);

/// A node's confirmation of a subscription to one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attached {
    pub topic: TopicName,
    pub answer: Named<AnswerKind>,
    /// The position after which delivery starts. It is `None` if the answer is `latest`.
    pub from: Option<Position>,
    pub head: Position,
}

/// A topic that a session no longer delivers: it has [ended](Self::end), or a node has refused it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicEnd {
    pub topic: TopicName,
    pub code: Option<Named<Code>>,
    pub detail: String,
}

impl TopicEnd {
    /// Creates the notice that follows the last item of a topic that has ended.
    pub(crate) fn ended(topic: TopicName, reason: EndReason) -> Self {
        let detail = "it gets no more messages".to_owned();
        Self {
            topic,
            code: Some(WireCode::TopicEnded.into()),
            detail: note::append(detail, "end", Some(reason)),
        }
    }

    /// Returns why the topic has ended, if the code is `topic_ended`. All its items were delivered
    /// then. Any other cause, such as `forbidden`, gives `None`.
    pub fn end(&self) -> Option<EndReason> {
        if self.code != Some(WireCode::TopicEnded.into()) {
            return None;
        }
        let noted = note::split(&self.detail, "end");
        Some(noted.map_or(EndReason::Failed, |(_, reason)| reason))
    }
}
