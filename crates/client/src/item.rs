//! The items of a subscription: messages, and gaps where messages are missing.

use std::fmt;

use bytes::Bytes;
use fanfare_protocol::json::{Reason, ReceivedGap, ReceivedMessage};
use fanfare_protocol::pattern::PatternGap;
use fanfare_protocol::spelling::Spelled as _;
use fanfare_types::end::{EndReason, KEEPALIVE};
use fanfare_types::message::Content;
use fanfare_types::name::{TopicName, ValueName};
use fanfare_types::position::Position;
use serde::de::DeserializeOwned;

use crate::error::Error;

/// A message, or a gap where messages are missing. It is displayed as one line, such as `7-42 news
/// hello`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    Message(Delivery),
    /// Messages that will never be delivered, because they are no longer retained or were lost.
    /// Reload your data if you need them. If [`Reason::is_deleted`], the gap replaces one message
    /// that was deleted.
    Gap(ReceivedGap),
}

/// An item of a wildcard subscription. Like an [`Item`], it is displayed as one line.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PatternItem {
    /// A message of a matching topic. Its `backlog` is always false.
    Message(Delivery),
    /// A gap in one topic. Its `from` may be lower than the last position that you received.
    Gap(ReceivedGap),
    /// Messages are missing in topics that the node cannot name. Reload all your data.
    PatternGap(PatternGap),
}

impl fmt::Display for PatternItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Message(message) => message.fmt(f),
            Self::Gap(gap) => show_gap(gap, f),
            Self::PatternGap(gap) => write!(
                f,
                "-- gap {}: {}, an unknown number of messages left out",
                gap.pattern, gap.reason
            ),
        }
    }
}

/// A message that a subscription or a page delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    pub topic: TopicName,
    pub position: Position,
    /// The time of publishing in milliseconds since the Unix epoch. Use it only for display.
    pub time_ms: u64,
    /// Whether the message was published before the subscription began. Such a message usually
    /// should not trigger a notification.
    pub backlog: bool,
    pub content: Content,
}

impl Item {
    /// Returns the position after this item. Save it, and resume from it with `Since::After`.
    pub fn position(&self) -> Position {
        match self {
            Self::Message(message) => message.position,
            Self::Gap(gap) => gap.to,
        }
    }

    pub(crate) fn is_keepalive(&self) -> bool {
        matches!(self, Self::Message(message) if message.is_keepalive())
    }
}

impl Delivery {
    /// Wraps a message. `head` is the topic's head at the start of the subscription.
    pub(crate) fn new(received: ReceivedMessage, head: Position) -> Self {
        let ReceivedMessage { topic, message } = received;
        Self {
            topic,
            position: message.position,
            time_ms: message.wall_ms,
            backlog: message.position <= head,
            content: message.content,
        }
    }

    /// Returns the raw payload.
    pub fn bytes(&self) -> &Bytes {
        &self.content.payload
    }

    /// Returns the payload as text, or an error if it is not UTF-8.
    pub fn text(&self) -> Result<&str, Error> {
        str::from_utf8(self.bytes()).map_err(|why| self.invalid(&why))
    }

    /// Deserializes the payload from JSON.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(self.bytes()).map_err(|why| self.invalid(&why))
    }

    pub(crate) fn invalid(&self, why: &dyn fmt::Display) -> Error {
        Error::invalid(
            "data",
            &format!("{} of {}: {why}", self.position, self.topic),
        )
    }

    /// Returns the media type of the payload.
    pub fn content_type(&self) -> &str {
        self.content.meta.content_type.as_str()
    }

    /// Returns the event name, if the message has one.
    pub fn event(&self) -> Option<&str> {
        Some(self.content.meta.event.as_ref()?.as_str())
    }

    /// Returns the value of a tag, if the message has it.
    pub fn tag(&self, key: &str) -> Option<&str> {
        self.content.meta.tags.get(key)
    }

    /// Returns the subject of the token with which the message was published, or the
    /// [author](crate::Publish::author) that its publisher named.
    pub fn by(&self) -> Option<&str> {
        self.content.meta.by()
    }

    /// Returns why the topic has ended, if this is its last message.
    pub fn end(&self) -> Option<EndReason> {
        self.content.meta.end()
    }

    /// Returns the name whose value this message becomes.
    pub fn set(&self) -> Option<&ValueName> {
        self.content.meta.set()
    }

    /// Returns the name whose value this message removes.
    pub fn unset(&self) -> Option<&ValueName> {
        self.content.meta.unset()
    }

    /// Returns whether the message only keeps its topic open. A [`Client`](crate::Client) skips these,
    /// but a [`PatternSubscriber`](crate::PatternSubscriber) delivers them.
    pub fn is_keepalive(&self) -> bool {
        self.event() == Some(KEEPALIVE) && self.content.meta.action().is_none()
    }
}

/// Converts a message that is not marked as backlog, as `fanfare sub` prints it.
impl From<ReceivedMessage> for Item {
    fn from(received: ReceivedMessage) -> Self {
        Self::Message(Delivery::new(received, Position::NONE))
    }
}

impl From<ReceivedGap> for Item {
    fn from(gap: ReceivedGap) -> Self {
        Self::Gap(gap)
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Message(message) => message.fmt(f),
            Self::Gap(gap) => show_gap(gap, f),
        }
    }
}

/// Prints one line, with control characters escaped so that it is safe for a terminal.
impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.position, self.topic)?;
        let Ok(text) = str::from_utf8(self.bytes()) else {
            return write!(f, "[{}, {} bytes]", self.content_type(), self.bytes().len());
        };
        for c in text.chars() {
            match c {
                '\t' => write!(f, "{c}")?,
                c if c.is_control() => write!(f, "{}", c.escape_default())?,
                // These change the direction of the text around them.
                '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                    write!(f, "{}", c.escape_default())?;
                }
                c => write!(f, "{c}")?,
            }
        }
        Ok(())
    }
}

fn show_gap(gap: &ReceivedGap, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let ReceivedGap {
        topic,
        reason,
        from,
        to,
        missed,
    } = gap;
    write!(f, "-- gap {topic} after {from} up to {to}: {reason}")?;
    if let Reason::Trimmed(Some(by)) = reason {
        write!(f, " by {}", by.spelling())?;
    }
    match missed {
        _ if reason.is_deleted() => Ok(()),
        Some(missed) => write!(f, ", {missed} messages left out"),
        None => f.write_str(", an unknown number of messages left out"),
    }
}

/// Returns the number of messages after `from`, up to and including `to`. Returns `None` if the
/// topic began a new epoch in between. A user's unread count is `distance(seen, head)`.
///
/// The head of a topic without messages counts as the start of any later epoch. After a repair,
/// resume from `seen`: the `to` of the `data_loss` gap is its place in the new epoch.
pub fn distance(from: Position, to: Position) -> Option<u64> {
    let is_from_start = from.offset.0 == 0 && (from.epoch < to.epoch || to.offset.0 == 0);
    let is_countable = from.epoch == to.epoch || is_from_start;
    is_countable.then(|| to.offset.0.saturating_sub(from.offset.0))
}

#[cfg(test)]
mod tests;
