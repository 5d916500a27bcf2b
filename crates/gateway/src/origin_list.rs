//! A list of pages in a dialect's settings. An entry is `*`, a host, as on Reverb, or an origin.

use crate::middleware::host::is_listed;

pub(crate) struct OriginList(Vec<String>);

impl OriginList {
    pub(crate) fn new(entries: &[String]) -> Self {
        Self(
            entries
                .iter()
                .filter_map(|entry| normalize(entry))
                .collect(),
        )
    }

    pub(crate) fn contains(&self, origin: &str) -> bool {
        if self.0.iter().any(|entry| entry == "*") {
            return true;
        }
        normalize(origin).is_some_and(|origin| {
            let authority = authority(&origin);
            let with_port = authority
                .rsplit_once(':')
                .filter(|_| !authority.ends_with(']'));
            let host = with_port.map_or(authority, |(host, _)| host);
            [origin.as_str(), authority, host]
                .iter()
                .any(|form| is_listed(&self.0, form))
        })
    }
}

/// Returns an explanation for each entry that can match nothing.
pub(crate) fn problems(entries: &[String]) -> impl Iterator<Item = String> {
    let invalid = entries.iter().filter(|entry| normalize(entry).is_none());
    invalid.map(|entry| {
        format!(
            "`{entry}` must be a host or an origin, such as app.example, *.app.example or \
             https://app.example:8443"
        )
    })
}

/// Returns an entry in the form that browsers send, or `None` if it can match nothing.
fn normalize(entry: &str) -> Option<String> {
    let entry = entry.trim().to_ascii_lowercase();
    let entry = entry.strip_suffix('/').unwrap_or(&entry);
    let default_port = match entry.split_once("://") {
        Some(("http", _)) => ":80",
        Some(("https", _)) => ":443",
        _ => "",
    };
    let entry = entry.strip_suffix(default_port).unwrap_or(entry);
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._[]:*".contains(&byte);
    let authority = authority(entry);
    let is_valid = !authority.is_empty() && authority.bytes().all(allowed);
    (is_valid && entry.matches('*').count() <= 1).then(|| entry.to_owned())
}

fn authority(origin: &str) -> &str {
    origin.split_once("://").map_or(origin, |(_, rest)| rest)
}

#[cfg(test)]
mod tests;
