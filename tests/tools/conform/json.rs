//! Reads and rewrites the JSON values of transcripts and frames.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

/// Returns the text of a member, which is empty if the member is missing.
pub(super) fn text<'a>(value: &'a Value, member: &str) -> &'a str {
    value[member].as_str().unwrap_or_default()
}

pub(super) fn millis(value: &Value, member: &str) -> Option<Duration> {
    value[member].as_u64().map(Duration::from_millis)
}

/// Returns a copy of an object without these members.
pub(super) fn without(object: &Value, names: &[&str]) -> Value {
    let members = object.as_object().into_iter().flatten();
    let kept = members.filter(|(name, _)| !names.contains(&name.as_str()));
    kept.map(|(name, value)| (name, value.clone())).collect()
}

/// Returns a copy in which `replace` has replaced each string, at any depth.
pub(super) fn substitute(value: &Value, replace: &dyn Fn(&str) -> Value) -> Value {
    match value {
        Value::String(text) => replace(text),
        Value::Array(items) => items.iter().map(|item| substitute(item, replace)).collect(),
        Value::Object(members) => members
            .iter()
            .map(|(name, member)| (name, substitute(member, replace)))
            .collect(),
        _ => value.clone(),
    }
}

/// Parses `7-42` or `7-1..50` into an epoch and its offsets.
pub(super) fn positions(text: &str) -> Result<(&str, std::ops::RangeInclusive<u64>)> {
    let (epoch, offsets) = text.split_once('-').context("no position")?;
    let (first, last) = offsets.split_once("..").unwrap_or((offsets, offsets));
    Ok((epoch, first.parse()?..=last.parse()?))
}
