//! The names of topics, values and subjects, and the patterns used in grants, rules and subscriptions
//! (protocol section 1).

use std::borrow::Borrow;
use std::str::FromStr;
use std::sync::Arc;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use xxhash_rust::xxh3::xxh3_64;

use crate::id::ShardId;

/// Implements `as_str`, `Display` and `Debug` for validated string types.
macro_rules! text {
    ($($name:ident)*) => {$(
        impl $name {
            /// Returns the original text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Debug::fmt(&self.0, f)
            }
        }
    )*};
}

pub(crate) use text;

mod value;

pub use value::{BadValueName, ValueName};

text! { TopicName TopicPattern }

/// The first segment of the topics that `fanfare bench` creates and deletes.
pub const BENCH: &str = "bench";

/// The prefix of a topic that lists the members of another topic.
const MEMBERS: &str = "$members.";
/// The prefix of a topic that has the presence events of another topic.
const EVENTS: &str = "$events.";

/// A topic name: 1–255 bytes of `!`–`~` except `*` and `>`, in non-empty segments separated by `.`.
/// It is cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicName(Arc<str>);

impl TopicName {
    /// Maximum length of a name, in bytes.
    pub const MAX_LEN: usize = 255;

    /// Returns the xxh3-64 of the name with seed 0. Part of the format: cursors and shard
    /// assignment depend on it.
    pub fn hash64(&self) -> u64 {
        xxh3_64(self.0.as_bytes())
    }

    /// Returns the topic's shard, given the number of shards, which must not be 0.
    pub fn shard(&self, shards: u32) -> ShardId {
        // Presence events are written by the leader that has the room's members.
        let hash = match self.0.strip_prefix(EVENTS) {
            Some(room) => xxh3_64([MEMBERS, room].concat().as_bytes()),
            None => self.hash64(),
        };
        let at = hash % u64::from(shards);
        ShardId(u32::try_from(at).unwrap_or(0))
    }

    /// Returns true for a system topic, which starts with `$` and is closed to publishers.
    pub fn is_system(&self) -> bool {
        self.0.starts_with('$')
    }

    /// Returns the topic that lists this topic's members, or `None` if this is a system topic or
    /// the name would be too long.
    pub fn members(&self) -> Option<Self> {
        let fits = !self.is_system() && MEMBERS.len() + self.0.len() <= Self::MAX_LEN;
        fits.then(|| Self(format!("{MEMBERS}{self}").into()))
    }

    /// Returns true if this topic lists the members of another one.
    pub fn is_members(&self) -> bool {
        self.0.starts_with(MEMBERS)
    }

    /// Returns the topic whose members this topic lists, if any.
    pub fn joined(&self) -> Option<Self> {
        self.0.strip_prefix(MEMBERS).map(|rest| Self(rest.into()))
    }

    /// Returns the topic of this topic's presence events, or `None` if it cannot have members.
    pub fn events(&self) -> Option<Self> {
        self.members()
            .map(|_| Self(format!("{EVENTS}{self}").into()))
    }

    /// Returns true if this topic has the presence events of another one.
    pub fn is_events(&self) -> bool {
        self.0.starts_with(EVENTS)
    }

    /// Returns the topic whose presence events this topic has, if any.
    pub fn events_room(&self) -> Option<Self> {
        self.0.strip_prefix(EVENTS).map(|rest| Self(rest.into()))
    }

    /// Wraps an invalid name that a client sent. It is only ever echoed in an error.
    pub(crate) fn invalid(raw: &str) -> Self {
        Self(raw.into())
    }

    /// Returns the name that sorts first.
    #[doc(hidden)]
    pub fn least() -> Self {
        Self("!".into())
    }

    /// Returns a place in the order of names, after which a scan starts. It need not be valid.
    #[doc(hidden)]
    pub fn bound(text: &str) -> Self {
        Self(text.into())
    }

    /// Returns true for the topics of a benchmark, whose first segment is [`BENCH`].
    pub fn is_of_bench(&self) -> bool {
        let rest = self.0.strip_prefix(BENCH);
        rest.is_some_and(|rest| rest.starts_with('.'))
    }
}

impl FromStr for TopicName {
    type Err = BadTopicName;

    fn from_str(raw: &str) -> Result<Self, BadTopicName> {
        if raw.is_empty() || raw.len() > Self::MAX_LEN {
            return Err(BadTopicName::Length(raw.len()));
        }
        let wrong = |byte: u8| !byte.is_ascii_graphic() || byte == b'*' || byte == b'>';
        if let Some(at) = raw.bytes().position(wrong) {
            return Err(BadTopicName::Character { at });
        }
        let mut segments = raw.as_bytes().split(|byte| *byte == b'.');
        if segments.any(<[u8]>::is_empty) {
            return Err(BadTopicName::EmptySegment);
        }
        Ok(Self(raw.into()))
    }
}

impl Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// An error from parsing a topic name or pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTopicName {
    #[error("a topic must have 1 to 255 bytes, but this one has {0}")]
    Length(usize),
    #[error(
        "the character at byte {at} is not allowed: topics are printable ASCII without spaces, `*` and `>`, and patterns are not supported in place of a topic"
    )]
    Character { at: usize },
    #[error("the segments of a topic, separated by `.`, must not be empty")]
    EmptySegment,
}

impl BadTopicName {
    /// Returns the error text for `raw`, which was given as a topic name. A pattern is reported as
    /// such.
    pub fn explain(&self, raw: &str) -> String {
        match self {
            Self::Character { at } if matches!(raw.as_bytes().get(*at), Some(b'*' | b'>')) => {
                "patterns are not supported here: name each topic, without `*` or `>`".to_owned()
            }
            Self::Character { .. } | Self::Length(_) | Self::EmptySegment => self.to_string(),
        }
    }
}

/// A pattern over topic names. `*` matches one whole segment, and a final `>` matches one or more.
/// Neither matches a first segment that starts with `$`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPattern(Arc<str>);

impl TopicPattern {
    /// Returns `>`, which matches all topics except those of the system.
    pub fn all() -> Self {
        Self(">".into())
    }

    /// Returns true if the pattern matches `name`. It takes time linear in the length of the name.
    pub fn matches(&self, name: &TopicName) -> bool {
        self.matches_text(name.as_str())
    }

    /// Returns true if the pattern matches every topic that `other` matches.
    pub fn covers(&self, other: &Self) -> bool {
        self.matches_text(&other.0)
    }

    /// Returns true if some topic matches both patterns.
    pub fn overlaps(&self, other: &Self) -> bool {
        if self.0.starts_with('$') != other.0.starts_with('$') {
            return false;
        }
        let (mut mine, mut theirs) = (self.0.split('.'), other.0.split('.'));
        loop {
            match (mine.next(), theirs.next()) {
                (None, None) | (Some(">"), Some(_)) | (Some(_), Some(">")) => return true,
                (Some(one), Some(two)) if one == two || one == "*" || two == "*" => {}
                _ => return false,
            }
        }
    }

    /// Implements both `matches` and `covers`, since a name is a pattern that matches only itself.
    fn matches_text(&self, other: &str) -> bool {
        // Segments are short, so a plain loop finds the dots sooner than the search of `str::split`.
        let is_dot = |byte: &u8| *byte == b'.';
        let mut theirs = other.as_bytes().split(is_dot);
        for (i, mine) in self.0.as_bytes().split(is_dot).enumerate() {
            let Some(their) = theirs.next() else {
                return false;
            };
            let hidden = i == 0 && their.starts_with(b"$");
            match (mine, their) {
                (b">", _) => return !hidden,
                (b"*", b">") => return false,
                (b"*", _) if hidden => return false,
                (b"*", _) => {}
                (literal, _) if literal != their => return false,
                _ => {}
            }
        }
        theirs.next().is_none()
    }

    /// Returns true if the pattern matches topics of presence events.
    pub fn is_events(&self) -> bool {
        self.0.starts_with(EVENTS)
    }

    /// Returns the text before the first wildcard, with which every matching name starts.
    pub fn prefix(&self) -> &str {
        self.0.split(['*', '>']).next().unwrap_or_default()
    }

    /// Returns the only topic that the pattern matches, if it has no wildcard.
    pub fn topic(&self) -> Option<TopicName> {
        self.0.parse().ok()
    }

    /// Orders patterns that match the same name, with the more specific one greater. Segments are
    /// compared from the left: a literal beats `*`, which beats `>`.
    pub fn cmp_specific(&self, other: &Self) -> std::cmp::Ordering {
        let rank = |segment: &str| match segment {
            ">" => 0_u8,
            "*" => 1,
            _ => 2,
        };
        let mine = self.0.split('.').map(rank);
        mine.cmp(other.0.split('.').map(rank))
    }
}

impl FromStr for TopicPattern {
    type Err = BadTopicName;

    fn from_str(raw: &str) -> Result<Self, BadTopicName> {
        if raw.is_empty() || raw.len() > TopicName::MAX_LEN {
            return Err(BadTopicName::Length(raw.len()));
        }
        if let Some(at) = raw.find(|c: char| !c.is_ascii_graphic()) {
            return Err(BadTopicName::Character { at });
        }
        let last = raw.split('.').count() - 1;
        let mut at = 0;
        for (i, segment) in raw.split('.').enumerate() {
            match segment {
                "" => return Err(BadTopicName::EmptySegment),
                "*" => {}
                ">" if i == last => {}
                literal => {
                    if let Some(inside) = literal.find(['*', '>']) {
                        return Err(BadTopicName::Character { at: at + inside });
                    }
                }
            }
            at += segment.len() + 1;
        }
        Ok(Self(raw.into()))
    }
}

/// Escapes text so that it is one topic segment, and differs from that of every other text.
pub fn escape_segment(text: &str) -> String {
    const RESERVED: &AsciiSet = &CONTROLS.add(b' ').add(b'.').add(b'*').add(b'>').add(b'%');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Maximum length of a token's subject, in bytes.
const MAX_SUBJECT: usize = 128;

/// Validates the subject of a token. All nodes validate revocations with this, so it is part of the
/// replicated format and must not change.
pub fn check_subject(subject: &str) -> Result<(), &'static str> {
    if !(1..=MAX_SUBJECT).contains(&subject.len()) {
        return Err("must have 1 to 128 bytes");
    }
    if subject.chars().any(char::is_control) {
        return Err("contains a control character");
    }
    if subject.starts_with('$') {
        return Err("begins with `$`, which is reserved for programs");
    }
    Ok(())
}

#[cfg(test)]
mod tests;
