//! Decides which pages may connect to an app. An entry is a host, as on Reverb, or an origin.

use crate::middleware::host::is_listed;

pub(super) struct Origins(Vec<String>);

impl Origins {
    pub(super) fn new(entries: &[String]) -> Self {
        Self(
            entries
                .iter()
                .filter_map(|entry| normalize(entry))
                .collect(),
        )
    }

    pub(super) fn allows(&self, origin: &str) -> bool {
        if self.0.is_empty() || self.0.iter().any(|entry| entry == "*") {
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

/// Returns an entry in the form that browsers send, or `None` if it can match nothing.
pub(super) fn normalize(entry: &str) -> Option<String> {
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
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_a_host_or_an_origin() {
        for (entry, origin, expected) in [
            ("*", "null", true),
            ("app.example", "http://app.example:8000", true),
            ("app.example", "https://app.example.other.example", false),
            ("app.example", "null", false),
            ("*.app.example", "https://eu.app.example", true),
            ("*.app.example", "https://myapp.example", false),
            ("localhost:8000", "http://localhost:8001", false),
            ("[::1]", "http://[::1]:8000", true),
            (" HTTPS://App.example:443/", "https://app.example", true),
            ("https://app.example", "http://app.example", false),
        ] {
            let origins = Origins::new(&[entry.to_owned()]);
            assert_eq!(origins.allows(origin), expected, "{entry} {origin}");
        }
    }
}
