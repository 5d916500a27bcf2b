//! Finds the line of each key in a TOML file, for error messages.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::de::{DeTable, DeValue};

use crate::text;

/// Returns the 1-based line of each dotted key. The result is empty if the text is not valid TOML.
pub(super) fn key_lines(text: &str) -> BTreeMap<String, usize> {
    let mut out = BTreeMap::new();
    if let Ok(table) = DeTable::parse(text) {
        walk("", table.get_ref(), text, &mut out);
    }
    out
}

/// Returns the 1-based line on which a span starts.
pub(super) fn line(text: &str, place: &Range<usize>) -> usize {
    text::line(text.as_bytes().get(..place.start).unwrap_or_default())
}

fn walk(prefix: &str, table: &DeTable<'_>, text: &str, out: &mut BTreeMap<String, usize>) {
    for (name, value) in table.iter() {
        let key = join_key(prefix, name.get_ref());
        if let DeValue::Table(inner) = value.get_ref() {
            walk(&key, inner, text, out);
        } else {
            for (index, entry) in value.get_ref().as_array().into_iter().flatten().enumerate() {
                if let DeValue::Table(inner) = entry.get_ref() {
                    walk(&format!("{key}[{index}]"), inner, text, out);
                }
            }
            out.insert(key, line(text, &name.span()));
        }
    }
}

/// Returns the dotted key of a name in a table, which is "" at the top level.
pub(super) fn join_key(table: &str, name: &str) -> String {
    match table {
        "" => name.to_owned(),
        _ => format!("{table}.{name}"),
    }
}
