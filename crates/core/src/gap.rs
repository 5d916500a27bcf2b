//! What a subscriber is told when it attaches, and what it cannot have (C13, C15): since, answer,
//! gap, resume answer, page.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::id::Term;
use crate::message::Message;
use crate::name::TopicName;
use crate::position::{Epoch, Position};
use crate::rule::{Class, Html, Slow};

/// From where a subscriber wants a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Since {
    /// What comes after the head.
    #[default]
    Latest,
    /// All that is retained.
    Earliest,
    /// The last so many messages, 1–1000.
    Last(u32),
    /// What follows a position already processed. `0-0` is [`Since::FIRST`].
    After(Position),
}

impl fmt::Display for Since {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Earliest => f.write_str("earliest"),
            Self::After(Position::NONE) => f.write_str("first"),
            Self::Last(count) => write!(f, "last:{count}"),
            Self::After(position) => fmt::Display::fmt(position, f),
        }
    }
}

impl FromStr for Since {
    type Err = BadSince;

    fn from_str(text: &str) -> Result<Self, BadSince> {
        match text {
            "latest" => Ok(Self::Latest),
            "earliest" => Ok(Self::Earliest),
            "first" => Ok(Self::FIRST),
            _ => match text.strip_prefix("last:") {
                // A sign and leading zeros are read by `parse`, and are no count.
                Some(count) if count.starts_with(|c: char| matches!(c, '1'..='9')) => {
                    let count = count.parse().ok().filter(|n| *n <= Self::MOST_LAST);
                    count.map(Self::Last).ok_or(BadSince)
                }
                Some(_) => Err(BadSince),
                // No stream has epoch 0.
                None => match text.parse::<Position>() {
                    Ok(position) if position.epoch != Epoch(0) => Ok(Self::After(position)),
                    Ok(_) | Err(_) => Err(BadSince),
                },
            },
        }
    }
}

impl Since {
    /// Most messages of `last:N`.
    pub const MOST_LAST: u32 = 1_000;

    /// The topic's first message, or a gap if that is no longer retained. It is written `first`. No stream has epoch 0,
    /// so the value cannot be confused with a real position.
    pub const FIRST: Self = Self::After(Position::NONE);

    /// The position to resume from. [`Since::FIRST`] has none.
    pub fn position(self) -> Option<Position> {
        match self {
            Self::After(Position::NONE) | Self::Latest | Self::Earliest | Self::Last(_) => None,
            Self::After(position) => Some(position),
        }
    }
}

/// A text that says no place to begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "must be `latest`, `first`, `earliest`, `last:1` to `last:1000`, or a position such as 7-42"
)]
pub struct BadSince;

/// Why slots are left out. The order is the order of precedence if several hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GapReason {
    DataLoss,
    EpochChanged,
    PositionAhead,
    Trimmed(TrimmedBy),
    Conflated,
}

/// Which limit removed messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TrimmedBy {
    Age,
    Count,
    Bytes,
    Budget,
}

/// All slots after `from` up to and including `to` are left out; delivery goes on after `to`.
/// For `PositionAhead` alone `to`, the head, is below `from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    pub reason: GapReason,
    pub from: Position,
    pub to: Position,
    /// Messages left out, if known.
    pub missed: Option<u64>,
}

impl Gap {
    /// One of which nobody knows how many messages it leaves out.
    pub fn new(reason: GapReason, from: Position, to: Position) -> Self {
        Self {
            reason,
            from,
            to,
            missed: None,
        }
    }
}

/// The answer to attaching a topic (C13). A refusal is no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// All after this position follows.
    Recovered(Position),
    /// The topic's first item is this gap; delivery goes on after it.
    Gap(Gap),
    /// What comes after the head follows.
    Latest,
}

/// Where a subscriber of a topic begins, as its shard's leader says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resumed {
    pub answer: Answer,
    /// Lowest retained slot, or the one after head if nothing is retained.
    pub start: Position,
    pub head: Position,
    /// False if no such topic exists (yet): then the head is a counter (C27).
    pub exists: bool,
    pub policy: Policy,
    /// The leader's term; an answer of an older one is dropped.
    pub term: Term,
}

impl Resumed {
    /// The position after which delivery begins: of the answer.
    pub fn begin(&self) -> Position {
        match self.answer {
            Answer::Recovered(from) => from,
            Answer::Gap(gap) => gap.to,
            Answer::Latest => self.head,
        }
    }

    /// For a response to [`Since::Earliest`]: the start of the stream, if messages after it are no longer retained.
    /// Resuming from there returns the gap that a subscriber of [`Since::FIRST`] must receive.
    pub fn trimmed_start(&self) -> Option<Position> {
        match self.answer {
            Answer::Recovered(from) => Some(from.stream_start()).filter(|start| *start != from),
            Answer::Gap(_) | Answer::Latest => None,
        }
    }
}

/// What an edge must know of a topic's rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub class: Class,
    pub slow: Slow,
    pub slow_lag: u64,
    pub html: Html,
}

/// A stretch of history after some position, of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// Set if slots between the asked position and the first message are left out.
    pub gap: Option<Gap>,
    /// In order, contiguous after the asked position or after the gap; maybe none.
    pub messages: Vec<Arc<Message>>,
    /// The head this replica knows. For the truth ask the leader.
    pub head: Position,
    /// Lowest retained slot, or the one after head.
    pub start: Position,
}

/// An item of a topic's stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    Message(TopicName, Arc<Message>),
    Gap(TopicName, Gap),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_to_begin_is_read_as_it_is_written() {
        let places = [
            "latest",
            "first",
            "earliest",
            "last:1",
            "last:1000",
            "7-42",
            "7-0",
        ];
        for text in places {
            assert_eq!(text.parse::<Since>().unwrap().to_string(), text);
        }
        for text in [
            "",
            "Latest",
            "last:",
            "last:0",
            "last:1001",
            "last:+5",
            "last:05",
            "0-0",
            "7",
        ] {
            assert_eq!(text.parse::<Since>(), Err(BadSince), "{text}");
        }
    }
}
