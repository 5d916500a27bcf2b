//! Which patterns a client may subscribe to, and the refusals of the others (docs/wildcards.md).

use crate::code::Code;
use crate::name::{TopicName, TopicPattern};
use crate::receipt::Refusal;

/// The maximum number of patterns in a session or poll, which bounds the size of its cursor.
pub const MAX_PATTERNS: usize = 4;
/// The maximum number of shards that a cursor has room for.
pub const MAX_SHARDS: usize = 128;

/// Parses a pattern that a client wants to read.
pub fn parse(text: &str) -> Result<TopicPattern, Refusal> {
    let why = match text.parse() {
        Ok(_) if text.starts_with('$') => {
            "a pattern cannot match topics that begin with `$`: name each topic"
        }
        Ok(pattern) => return Ok(pattern),
        Err(_) => {
            "a pattern is a topic name in which a whole segment may be `*`, and the last \
             segment may be `>`, as in `orders.*.paid` or `orders.>`"
        }
    };
    Err(Refusal::new(Code::InvalidTopic, why)
        .field("pattern")
        .topic_as_sent(text))
}

/// Returns the pattern's text for errors and trace events, which report it in place of a topic.
pub fn label(pattern: &TopicPattern) -> TopicName {
    TopicName::invalid(pattern.as_str())
}

/// Marks a refusal as being about this pattern.
pub fn about(pattern: &TopicPattern, refusal: Refusal) -> Refusal {
    refusal.field("pattern").topic(label(pattern))
}

/// Checks that a session with these patterns and topics may add `pattern`.
pub fn check_addition<'a>(
    pattern: &TopicPattern,
    mut patterns: impl ExactSizeIterator<Item = &'a TopicPattern>,
    mut topics: impl Iterator<Item = &'a TopicName>,
) -> Result<(), Refusal> {
    let count = patterns.len();
    let refusal = if let Some(other) = patterns.find(|other| other.overlaps(pattern)) {
        overlap(other.as_str())
    } else if let Some(topic) = topics.find(|topic| pattern.matches(topic)) {
        overlap(topic.as_str())
    } else if count >= MAX_PATTERNS {
        let why = format!("a session or poll can have at most {MAX_PATTERNS} patterns");
        Refusal::new(Code::LimitExceeded, why)
    } else {
        return Ok(());
    };
    Err(about(pattern, refusal))
}

/// Returns the refusal of a subscription that would deliver some of the same messages as `other`.
pub fn overlap(other: &str) -> Refusal {
    let why = format!(
        "this overlaps with the subscription to `{other}`, so messages would arrive twice: remove \
         one of them, or use a second connection"
    );
    Refusal::new(Code::InvalidArgument, why)
}
