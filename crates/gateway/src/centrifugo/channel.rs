//! Channel names: their topics, and the restrictions that they imply.

use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// Replaces a channel's first `$`, so that no channel is a system topic.
const ESCAPED_DOLLAR: &str = "%24";
/// What an escaping [`Naming`] percent-encodes, apart from the characters beyond ASCII.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'*').add(b'>');
/// Stands for an empty segment. Every other `%` of an escaped name has two digits after it.
const EMPTY_SEGMENT: &str = "%";
/// Topics with this prefix use `#` for Pusher's users, which are not the users of this dialect.
const PUSHER_PREFIX: &str = "pusher.";

/// A one-to-one mapping between channels and topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Naming {
    Dots,
    /// Colons and dots change places.
    Colons,
    /// Like the first two, but what a topic name cannot contain is percent-encoded.
    EscapedDots,
    EscapedColons,
}

impl Naming {
    pub(super) fn topic(self, channel: &str) -> Result<TopicName, Refusal> {
        let invalid = |why: &str| Refusal::new(Code::InvalidTopic, format!("`channel` {why}"));
        if !self.is_escaping() && channel.starts_with(ESCAPED_DOLLAR) {
            return Err(invalid("must not begin with `%24`"));
        }
        let mut name = self.escape(channel);
        if self.is_escaping() && name.ends_with('.') {
            name.push_str(EMPTY_SEGMENT);
        }
        name.parse()
            .map_err(|why| invalid(&format!("must be a valid topic name: {why}")))
    }

    /// Converts the start of a channel to the start of its topic, without validating it.
    pub(super) fn escape(self, channel: &str) -> String {
        if !self.is_escaping() {
            return self.convert(channel, "$", ESCAPED_DOLLAR);
        }
        let encoded = utf8_percent_encode(channel, ESCAPED).to_string();
        let converted = self.convert(&encoded, "$", ESCAPED_DOLLAR);
        let mut name = String::with_capacity(converted.len());
        for segment in converted.split_inclusive('.') {
            if segment == "." {
                name.push_str(EMPTY_SEGMENT);
            }
            name.push_str(segment);
        }
        name
    }

    pub(super) fn channel(self, topic: &TopicName) -> String {
        if !self.is_escaping() {
            return self.convert(topic.as_str(), ESCAPED_DOLLAR, "$");
        }
        let segments = topic.as_str().split('.');
        let segments = segments.map(|one| if one == EMPTY_SEGMENT { "" } else { one });
        let encoded = self.convert(&Vec::from_iter(segments).join("."), ESCAPED_DOLLAR, "$");
        percent_decode_str(&encoded)
            .decode_utf8_lossy()
            .into_owned()
    }

    fn is_escaping(self) -> bool {
        matches!(self, Self::EscapedDots | Self::EscapedColons)
    }

    fn convert(self, name: &str, prefix: &str, replacement: &str) -> String {
        let (start, rest) = name
            .strip_prefix(prefix)
            .map_or(("", name), |rest| (replacement, rest));
        let swap = |character| match (self, character) {
            (Self::Colons | Self::EscapedColons, '.') => ':',
            (Self::Colons | Self::EscapedColons, ':') => '.',
            _ => character,
        };
        start.chars().chain(rest.chars().map(swap)).collect()
    }
}

/// What decides whether a user without a subscription token may subscribe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    ByGrants,
    /// The channel's name lists the user, which is enough.
    ByName,
}

/// Refuses a user whom the channel's name excludes, whatever the grants allow.
pub(super) fn access(
    naming: Naming,
    topic: &TopicName,
    user: &str,
    user_channels: bool,
) -> Result<Access, Refusal> {
    let denied = |why| Err(Refusal::new(Code::Forbidden, why).topic(topic.clone()));
    let channel = naming.channel(topic);
    if channel.starts_with('$') {
        return denied("a channel that begins with `$` needs a subscription token");
    }
    let applies = user_channels && !topic.as_str().starts_with(PUSHER_PREFIX);
    match channel.rsplit_once('#').filter(|_| applies) {
        None => Ok(Access::ByGrants),
        Some((_, users)) if !user.is_empty() && users.split(',').any(|one| one == user) => {
            Ok(Access::ByName)
        }
        Some(_) => denied("this channel is only for the users that follow its `#`"),
    }
}

/// Returns true if `channel` matches a pattern in which `*` stands for any text.
pub(super) fn matches(pattern: &str, channel: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(rest) = parts.next().and_then(|first| channel.strip_prefix(first)) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    let rest = parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1));
    rest.is_some_and(|rest| rest.ends_with(last))
}

#[cfg(test)]
mod tests;
