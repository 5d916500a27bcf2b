//! Lists of tables, such as `[[pusher.apps]]`. A list is one value in the layers, but its members
//! are shown and reported one by one, with keys such as `pusher.apps[0].secret`.

use toml::Value;

/// Returns true if the value of a key must be a list of tables.
pub(super) fn is_list(key: &str) -> bool {
    key.ends_with(".apps")
}

/// Returns the members of all tables in a list, each with its key.
pub(super) fn members<'a>(key: &str, list: &'a mut Value) -> Vec<(String, &'a mut Value)> {
    let mut members = Vec::new();
    for (index, entry) in list.as_array_mut().into_iter().flatten().enumerate() {
        for (name, value) in entry.as_table_mut().into_iter().flatten() {
            members.push((format!("{key}[{index}].{name}"), value));
        }
    }
    members
}

/// Returns the key of the section that has the same meaning as a member's key: `pusher.secret` for
/// `pusher.apps[0].secret`.
pub(super) fn section_key(member: &str) -> Option<String> {
    let (section, _) = member.split_once('.')?;
    Some(format!("{section}.{}", member.split_once("].")?.1))
}

/// Returns the advice for a list that was written in another form.
pub(super) fn advice(key: &str) -> String {
    format!("must be in the configuration file, with each entry below a line `[[{key}]]`")
}
