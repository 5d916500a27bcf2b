//! Channel names, and their one-to-one mapping to topics.

use std::borrow::Cow;

use fanfare_core::code::Code;
use fanfare_core::name::{TopicName, escape_segment};
use fanfare_core::presence::MemberId;
use fanfare_core::receipt::Refusal;
use percent_encoding::percent_decode_str;

const MAX_NAME: usize = 200;
/// The longest topic that can have members.
const MAX_TOPIC: usize = TopicName::MAX_LEN - "$members.".len();
const USER_PREFIX: &str = "#server-to-user-";
const CACHE_PREFIXES: [&str; 4] = [
    "cache-",
    "private-cache-",
    "private-encrypted-cache-",
    "presence-cache-",
];

/// Determines who may subscribe to a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Public,
    /// Includes encrypted channels, whose keys the server does not have.
    Private,
    Presence,
    User,
}

/// A channel of one app. It stores only its topic, which contains the name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Channel(TopicName);

pub(super) fn topic_prefix(app_id: &str) -> String {
    format!("pusher.{app_id}.")
}

impl Channel {
    pub(super) fn parse(app_id: &str, name: &str) -> Result<Self, Refusal> {
        if let Some(user) = name.strip_prefix(USER_PREFIX) {
            let why = "a user id must have 1 to 128 bytes, without control characters";
            return Self::of_user(app_id, &user.parse().map_err(|_| invalid_name(why))?);
        }
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-=@,.;".contains(&byte);
        if !(1..=MAX_NAME).contains(&name.len()) || !name.bytes().all(allowed) {
            return Err(invalid_name(format!(
                "invalid channel name `{name:.64}`: use 1 to {MAX_NAME} letters, digits or any of `_-=@,.;`"
            )));
        }
        let mut topic = topic_prefix(app_id);
        for (at, letter) in name.char_indices() {
            if letter == '.' && (topic.ends_with('.') || at + 1 == name.len()) {
                topic.push_str("%2E");
            } else {
                topic.push(letter);
            }
        }
        if topic.len() > MAX_TOPIC {
            // No name contains `~`, and with an escape of one byte every name fits.
            topic = topic_prefix(app_id) + &name.replace('.', "~");
        }
        Self::checked(&topic)
    }

    /// Returns the channel of the connections that have signed in as `user`.
    pub(super) fn of_user(app_id: &str, user: &MemberId) -> Result<Self, Refusal> {
        Self::checked(&(topic_prefix(app_id) + USER_PREFIX + &escape_segment(user.as_str())))
    }

    fn checked(topic: &str) -> Result<Self, Refusal> {
        let parsed = topic.parse().ok().filter(|_| topic.len() <= MAX_TOPIC);
        let why = "the name is too long once its special characters are percent-encoded";
        parsed.map(Self).ok_or_else(|| invalid_name(why))
    }

    /// Reverses [`topic`](Self::topic).
    pub(super) fn of_topic(topic: &TopicName) -> Self {
        Self(topic.clone())
    }

    pub(super) fn topic(&self) -> &TopicName {
        &self.0
    }

    pub(super) fn name(&self) -> Cow<'_, str> {
        let escaped = self.escaped_name();
        if escaped.contains('~') && self.kind() != Kind::User {
            return escaped.replace('~', ".").into();
        }
        percent_decode_str(escaped).decode_utf8_lossy()
    }

    pub(super) fn kind(&self) -> Kind {
        match self.escaped_name() {
            name if name.starts_with("private-") => Kind::Private,
            name if name.starts_with("presence-") => Kind::Presence,
            name if name.starts_with(USER_PREFIX) => Kind::User,
            _ => Kind::Public,
        }
    }

    pub(super) fn app_id(&self) -> &str {
        self.0.as_str().split('.').nth(1).unwrap_or_default()
    }

    /// Returns true if subscribers are counted as guests of the topic, where that is needed.
    pub(super) fn has_guests(&self) -> bool {
        matches!(self.kind(), Kind::Public | Kind::Private)
    }

    pub(super) fn is_cache(&self) -> bool {
        let name = self.escaped_name();
        CACHE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    }

    fn escaped_name(&self) -> &str {
        self.0.as_str().splitn(3, '.').nth(2).unwrap_or_default()
    }
}

fn invalid_name(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::InvalidTopic, why)
}

#[cfg(test)]
mod tests;
