//! Writes the id of a member as a JSON string or number.
//!
//! A member's id is text, because `2` and `"2"` are the same member. The type that the backend
//! signed is therefore lost, and the app's setting stands in for it.

use serde::Serialize;

/// JavaScript would round a larger number.
const MAX_EXACT: u64 = (1 << 53) - 1;

#[derive(Clone, Copy)]
pub(super) enum IdFormat {
    Text,
    /// An integer is a number, if that gives the same text again.
    Numeric,
}

#[derive(Clone, Copy, Serialize)]
#[serde(untagged)]
pub(super) enum UserId<'a> {
    Text(&'a str),
    Number(i64),
}

impl IdFormat {
    pub(super) fn apply(self, id: &str) -> UserId<'_> {
        if matches!(self, Self::Numeric)
            && let Ok(number) = id.parse::<i64>()
            && number.unsigned_abs() <= MAX_EXACT
            && number.to_string() == id
        {
            return UserId::Number(number);
        }
        UserId::Text(id)
    }
}

#[cfg(test)]
mod tests;
