//! Durations in the syntax of `humantime`, such as `1m 30s`, for settings and request bodies. The
//! module also works with `#[serde(with)]`.

use std::fmt;
use std::time::Duration;

use humantime::DurationError;
use serde::de::{self, Unexpected, Visitor};
use serde::{Deserializer, Serializer};

/// The longest time that a command's flag can express. Adding it to a clock does not overflow.
const MAX: Duration = Duration::from_millis(u64::MAX);

/// Parses a duration. One of more than 584 million years is shortened to that.
#[expect(
    clippy::disallowed_methods,
    reason = "`humantime` panics only when it adds terms, so it gets one at a time"
)]
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let (mut rest, mut sum) = (text, Duration::ZERO);
    loop {
        let unit = rest.trim_start_matches(|c: char| !c.is_alphabetic());
        let after = unit.trim_start_matches(char::is_alphabetic);
        let term = humantime::parse_duration(&rest[..rest.len() - after.len()])?;
        sum = sum.checked_add(term).ok_or(DurationError::NumberOverflow)?;
        match after.trim() {
            "" => return Ok(sum.min(MAX)),
            // A zero may lack its unit only if it is the whole text.
            "0" => return Err(DurationError::InvalidCharacter(text.len() - after.len())),
            more => rest = more,
        }
    }
}

/// Writes a duration in the form that [`parse`] reads.
pub fn serialize<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&humantime::format_duration(*time))
}

/// Reads a duration from a string.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    deserializer.deserialize_str(DurationVisitor)
}

struct DurationVisitor;

impl Visitor<'_> for DurationVisitor {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Duration, E> {
        parse(text).map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }
}

#[cfg(test)]
mod tests;
