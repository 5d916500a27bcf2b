//! The `[centrifugo.paths]` section of the configuration: Centrifugo's handler prefixes.

use serde::{Deserialize, Serialize};

use crate::health;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Paths {
    pub websocket: String,
    pub uni_sse: String,
    pub uni_websocket: String,
    /// The server API, whose methods are below it.
    pub api: String,
    /// A health check in addition to those that all dialects share.
    pub health: String,
}

impl Default for Paths {
    fn default() -> Self {
        Self {
            websocket: "/connection/websocket".to_owned(),
            uni_sse: "/connection/uni_sse".to_owned(),
            uni_websocket: "/connection/uni_websocket".to_owned(),
            api: "/api".to_owned(),
            health: "/health".to_owned(),
        }
    }
}

impl Paths {
    /// Refuses what could be the path of another route, at which the router would panic.
    pub(super) fn validate(&self, problem: &mut dyn FnMut(&str, &str)) {
        let all = [
            ("websocket", &self.websocket),
            ("uni_sse", &self.uni_sse),
            ("uni_websocket", &self.uni_websocket),
            ("api", &self.api),
            ("health", &self.health),
        ];
        for (name, path) in all {
            let own = route(path);
            let in_path = |byte: u8| byte.is_ascii_alphanumeric() || b"/._~-".contains(&byte);
            let ends_in = |ends: &[&str]| ends.iter().any(|end| own.ends_with(end));
            let is_shared = |other: &(&str, &String)| other.0 != name && route(other.1) == own;
            let why = if !path.starts_with('/') || !path.bytes().all(in_path) {
                "must be a path such as /ws, of letters, digits or any of `/._~-`"
            } else if matches!(path.split('/').nth(1), Some("" | "v1" | ".well-known")) {
                "must not be /, or under /v1 or /.well-known, which have other routes"
            } else if name != "health" && ends_in(&health::PATHS) {
                "must not end like the path of a health check"
            } else if name == "api" && ends_in(&["/app", "/apps"]) {
                "must not end in /app or /apps, which have Pusher's routes"
            } else if all.iter().any(is_shared) {
                "must differ from the other paths"
            } else {
                continue;
            };
            problem(&format!("centrifugo.paths.{name}"), why);
        }
    }
}

/// Returns a path without a final slash, as Centrifugo serves it.
pub(crate) fn route(path: &str) -> &str {
    path.trim_end_matches('/')
}
