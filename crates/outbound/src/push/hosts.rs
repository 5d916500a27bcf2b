//! The hosts at which a Web Push endpoint may be. Endpoints come from browsers, so without this
//! list any user could make a node send requests anywhere.

use std::collections::BTreeSet;

use url::Host;

use crate::client::Target;

/// The entries of `push.web.hosts`.
#[derive(Debug)]
pub struct Hosts(BTreeSet<(Host, u16)>);

impl Hosts {
    /// The push services of Chrome, Firefox, Safari and Edge.
    pub const DEFAULT: [&str; 5] = [
        "fcm.googleapis.com",
        "jmt*.google.com",
        "*.push.services.mozilla.com",
        "*.push.apple.com",
        "*.notify.windows.com",
    ];

    /// Parses entries of the form `HOST[:PORT]`, where `*` stands for characters within one label.
    pub fn parse(entries: &[String]) -> Result<Self, String> {
        let parse = |entry: &String| {
            let target = Target::parse(&format!("https://{}", entry.trim())).ok();
            let is_bare = !entry.contains(['/', '?', '#', ',', ';']) && !entry.starts_with('.');
            let parsed = target
                .filter(|_| is_bare)
                .map(|target| (target.host, target.port));
            parsed.ok_or_else(|| {
                format!("`{entry}` is not HOST or HOST:PORT, such as `*.push.example`")
            })
        };
        entries
            .iter()
            .map(parse)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Parses an endpoint, and checks that it is allowed. An IP address never matches a wildcard.
    pub(super) fn admit(&self, endpoint: &str) -> Result<Target, &'static str> {
        let target = Target::parse(endpoint)
            .ok()
            .filter(|target| target.has_tls && endpoint.len() <= 2_048);
        let target = target.ok_or(
            "the endpoint must be an https URL of at most 2048 bytes, without a user name",
        )?;
        let mut on_port = self.0.iter().filter(|(_, port)| *port == target.port);
        let is_listed = on_port.any(|(host, _)| match (host, &target.host) {
            (Host::Domain(pattern), Host::Domain(name)) => name_matches(pattern, name),
            (listed, host) => listed == host,
        });
        // Browsers write hosts in their canonical form, so `0x7f.1` or `%61` is no real endpoint.
        let written = endpoint.get(..target.origin.len());
        match is_listed && written.is_some_and(|text| text.eq_ignore_ascii_case(&target.origin)) {
            true => Ok(target),
            false => Err("the host of the endpoint is not listed in `push.web.hosts`"),
        }
    }
}

fn name_matches(pattern: &str, name: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    let (patterns, labels) = (pattern.split('.'), name.split('.'));
    patterns.clone().count() == labels.clone().count()
        && patterns.zip(labels).all(|(pattern, label)| {
            (1..=63).contains(&label.len())
                && label.bytes().all(is_letter)
                && label_matches(pattern, label)
        })
}

fn label_matches(pattern: &str, label: &str) -> bool {
    let mut parts = pattern.split('*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else {
        return pattern == label;
    };
    let middle = label
        .strip_prefix(first)
        .and_then(|rest| rest.strip_suffix(last));
    let rest = middle
        .and_then(|middle| parts.try_fold(middle, |rest, part| Some(rest.split_once(part)?.1)));
    rest.is_some()
}

#[cfg(test)]
mod tests;
