//! Stores a value that may be too long for one tag in several: `KEY`, `KEY.1`, `KEY.2` and so on.

use std::borrow::Cow;

use crate::message::Tags;

/// Returns the tags for a value. Each counts towards [`Tags::MAX`].
pub fn split(key: &str, mut value: &str) -> Vec<(String, String)> {
    let mut tags = Vec::new();
    while tags.is_empty() || !value.is_empty() {
        let (part, rest) = value.split_at(value.floor_char_boundary(Tags::MAX_VALUE));
        let key = match tags.len() {
            0 => key.to_owned(),
            number => format!("{key}.{number}"),
        };
        tags.push((key, part.to_owned()));
        value = rest;
    }
    tags
}

/// Returns the value that [`split`] has stored under `key`.
pub fn join<'a>(tags: &'a Tags, key: &str) -> Option<Cow<'a, str>> {
    let get = |wanted: &str| tags.iter().find(|tag| tag.0 == wanted).map(|tag| tag.1);
    let mut value = Cow::Borrowed(get(key)?);
    for part in (1..Tags::MAX).map_while(|number| get(&format!("{key}.{number}"))) {
        value.to_mut().push_str(part);
    }
    Some(value)
}

#[cfg(test)]
mod tests;
