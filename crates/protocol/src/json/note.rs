//! Keeps the members `end`, `value` and `position` at the end of a `detail`, as in `… (end: stopped)`.
//!
//! Programs construct and destructure the errors of the Rust client, so those cannot get fields.
//! Notes exist only in such values, and never on the wire.

use std::fmt::Display;
use std::str::FromStr;

/// Returns `detail` with a note, if there is a value.
pub fn append(detail: String, name: &str, value: Option<impl Display>) -> String {
    match value {
        Some(value) => format!("{detail} ({name}: {value})"),
        None => detail,
    }
}

/// Returns `detail` without its note of this name, and the note's value.
pub fn split<'a, T: FromStr>(detail: &'a str, name: &str) -> Option<(&'a str, T)> {
    let opening = format!(" ({name}: ");
    let (text, value) = detail.strip_suffix(')')?.rsplit_once(opening.as_str())?;
    Some((text, value.parse().ok()?))
}
