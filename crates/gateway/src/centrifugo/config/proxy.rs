//! The `[centrifugo.proxy]` section of the configuration.

use std::time::Duration;

use fanfare_outbound::client::Target;
use fanfare_outbound::proxy::MAX_TIMEOUT;
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};

use super::check_patterns;
use crate::config::Hidden;

const MAX_CALLS: usize = 65_536;

/// The backend's URLs, each of which is off while it is empty, and how they are called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ProxyConfig {
    pub connect_url: String,
    pub subscribe_url: String,
    /// The patterns of topics for which `subscribe_url` replaces the grants.
    pub subscribe: Vec<String>,
    pub publish_url: String,
    /// The patterns of topics for which `publish_url` replaces the grants.
    pub publish: Vec<String>,
    pub rpc_url: String,
    pub refresh_url: String,
    pub sub_refresh_url: String,
    /// The patterns of topics whose subscriptions `sub_refresh_url` extends.
    pub sub_refresh: Vec<String>,
    /// The names of the headers that are passed on from the client's HTTP request.
    pub headers: Vec<String>,
    /// The names of the headers that a client may set in its `connect` command.
    pub emulated_headers: Vec<String>,
    /// Lines of the form `Name: value`, which every call has.
    pub static_headers: Hidden,
    #[serde(with = "crate::duration")]
    pub timeout: Duration,
    /// The number of calls that may wait for each URL.
    pub max_calls: usize,
    /// Sends `b64data` in place of `data`.
    pub base64: bool,
    pub include_meta: bool,
    /// Serves clients that neither a token nor `connect_url` has admitted.
    pub anonymous: bool,
}

impl Default for ProxyConfig {
    fn default() -> Self {
        Self {
            connect_url: String::new(),
            subscribe_url: String::new(),
            subscribe: Vec::new(),
            publish_url: String::new(),
            publish: Vec::new(),
            rpc_url: String::new(),
            refresh_url: String::new(),
            sub_refresh_url: String::new(),
            sub_refresh: Vec::new(),
            headers: Vec::new(),
            emulated_headers: Vec::new(),
            static_headers: Hidden::default(),
            timeout: Duration::from_secs(1),
            max_calls: 256,
            base64: false,
            include_meta: false,
            anonymous: false,
        }
    }
}

impl ProxyConfig {
    pub(super) fn validate(&self, problem: &mut dyn FnMut(&str, &str)) {
        for (key, url) in [
            ("centrifugo.proxy.connect_url", &self.connect_url),
            ("centrifugo.proxy.subscribe_url", &self.subscribe_url),
            ("centrifugo.proxy.publish_url", &self.publish_url),
            ("centrifugo.proxy.rpc_url", &self.rpc_url),
            ("centrifugo.proxy.refresh_url", &self.refresh_url),
            ("centrifugo.proxy.sub_refresh_url", &self.sub_refresh_url),
        ] {
            if !url.is_empty()
                && let Err(why) = Target::parse(url)
            {
                problem(key, why);
            }
        }
        for (name, url, patterns) in [
            ("subscribe", &self.subscribe_url, &self.subscribe),
            ("publish", &self.publish_url, &self.publish),
            ("sub_refresh", &self.sub_refresh_url, &self.sub_refresh),
        ] {
            let key = format!("centrifugo.proxy.{name}");
            check_patterns(&key, patterns, problem);
            if url.is_empty() && !patterns.is_empty() {
                problem(&key, &format!("needs `{key}_url`"));
            } else if patterns.is_empty() && !url.is_empty() {
                let why = format!("needs the patterns of its topics in `{key}`, such as [\">\"]");
                problem(&format!("{key}_url"), &why);
            }
        }
        for (key, names) in [
            ("centrifugo.proxy.headers", &self.headers),
            ("centrifugo.proxy.emulated_headers", &self.emulated_headers),
        ] {
            let is_invalid = |name: &&String| name.parse::<HeaderName>().is_err();
            for bad in names.iter().filter(is_invalid) {
                problem(key, &format!("`{bad}` is not the name of a header"));
            }
        }
        if let Err(why) = self.parse_static_headers() {
            problem("centrifugo.proxy.static_headers", &why);
        }
        if self.timeout.is_zero() || self.timeout > MAX_TIMEOUT {
            let why = format!("must be above 0 and at most {MAX_TIMEOUT:?}");
            problem("centrifugo.proxy.timeout", &why);
        }
        if !(1..=MAX_CALLS).contains(&self.max_calls) {
            let why = format!("must be from 1 to {MAX_CALLS}");
            problem("centrifugo.proxy.max_calls", &why);
        }
    }

    /// The error does not repeat a value, because it may be a secret.
    pub(crate) fn parse_static_headers(&self) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        let lines = self.static_headers.0.lines().map(str::trim);
        for line in lines.filter(|line| !line.is_empty()) {
            let (name, value) =
                parse_header(line).ok_or("each line must have the form `Name: value`")?;
            if is_set_by_node(&name) {
                return Err(format!("the node sets `{name}` itself: remove that line"));
            }
            headers.append(name, value);
        }
        Ok(headers)
    }
}

fn parse_header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    let value = HeaderValue::from_bytes(value.trim().as_bytes()).ok()?;
    Some((name.parse().ok()?, value))
}

/// Returns the headers of a list that can be passed on.
pub(crate) fn passable(names: &[String]) -> Vec<HeaderName> {
    let names = names.iter().filter_map(|name| name.parse().ok());
    names.filter(|name| !is_set_by_node(name)).collect()
}

/// Returns true for a header that describes the connection or the body of a call.
fn is_set_by_node(name: &HeaderName) -> bool {
    const OF_CONNECTION: [&str; 9] = [
        "accept-encoding",
        "connection",
        "expect",
        "host",
        "keep-alive",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    ];
    OF_CONNECTION.contains(&name.as_str()) || name.as_str().starts_with("content-")
}
