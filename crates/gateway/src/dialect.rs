//! What a node needs to know about a dialect, which is the protocol of another system.

use serde_json::{Map, Value};

use crate::Gateway;
use crate::router::Routes;
pub(crate) use crate::secret::Secret;
pub use crate::secret::{SecretSource, Secrets};

/// The configuration section of a dialect. All keys are given in full, such as `pusher.key`.
pub trait Dialect {
    fn is_enabled(&self) -> bool;

    /// Calls `problem` with each invalid key and what to do about it, even if the dialect is off.
    fn check(&self, problem: &mut dyn FnMut(&str, &str));

    /// Returns the secrets that the node must load, including those that are not set.
    fn secrets(&self) -> Vec<SecretSource>;

    /// Returns the keys and values of `fanfare dev`, written as in environment variables.
    fn presets(&self) -> &'static [(&'static str, &'static str)];

    /// Returns the patterns of the topics that only the dialect's own credentials should open.
    fn private_topics(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the claim that limits a token to one topic, even if a native key has signed it.
    fn topic_claim(&self) -> Option<&'static str> {
        None
    }

    /// Adds the routes of an enabled dialect. This runs once, before the gateway has an edge.
    fn add_routes(&self, routes: &mut Routes, gateway: &Gateway);
}

/// Sets a claim that a token has only in another letter case, which servers written in Go accept.
pub(crate) fn respell_claim(claims: &mut Map<String, Value>, name: &str) {
    let mut set = claims.iter().filter(|(_, value)| !value.is_null());
    if claims.get(name).is_none_or(Value::is_null)
        && let Some((_, value)) = set.find(|(other, _)| other.eq_ignore_ascii_case(name))
    {
        claims.insert(name.to_owned(), value.clone());
    }
}
