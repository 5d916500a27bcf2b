//! The `[centrifugo]` section of the configuration, and its parsed form.

use std::path::PathBuf;

use fanfare_core::name::{TopicName, TopicPattern};
use serde::{Deserialize, Serialize};

use super::channel::Naming;
use crate::Gateway;
use crate::config::Hidden;
use crate::dialect::{Secret, SecretSource};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    pub enabled: bool,
    /// The HMAC secret of tokens that follow Centrifugo's rules.
    pub secret: Hidden,
    pub secret_file: PathBuf,
    /// The `iss` and `aud` that these tokens must have, unless the setting is empty.
    pub issuer: String,
    pub audience: String,
    /// A key that may do everything in the server API.
    pub api_key: Hidden,
    pub api_key_file: PathBuf,
    /// The character of a channel that separates the segments of its topic: `.` (default) or `:`.
    pub separator: String,
    /// Reserves the channel `NAME#A,B` for the users A and B.
    pub user_channels: bool,
    /// Does so in the topics of these patterns and in no others, whatever `user_channels` is.
    pub user_channel_patterns: Vec<String>,
    /// The patterns of topics whose subscribers are members.
    pub presence: Vec<String>,
    /// The patterns of topics whose subscribers receive joins and leaves without requesting them.
    pub join_leave: Vec<String>,
    /// What counts as one member: `connection` (default) or `user`.
    pub member: String,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            enabled: false,
            secret: Hidden::default(),
            secret_file: PathBuf::new(),
            issuer: String::new(),
            audience: String::new(),
            api_key: Hidden::default(),
            api_key_file: PathBuf::new(),
            separator: ".".to_owned(),
            user_channels: false,
            user_channel_patterns: Vec::new(),
            presence: Vec::new(),
            join_leave: Vec::new(),
            member: "connection".to_owned(),
        }
    }
}

impl Config {
    pub(super) fn secret_source(&self) -> SecretSource {
        SecretSource::new("centrifugo.secret", &self.secret, &self.secret_file)
    }

    pub(super) fn api_key_source(&self) -> SecretSource {
        SecretSource::new("centrifugo.api_key", &self.api_key, &self.api_key_file)
    }

    /// Calls `problem` with each invalid key and its explanation.
    pub(super) fn validate(&self, problem: &mut dyn FnMut(&str, &str)) {
        if !matches!(&*self.separator, "." | ":") {
            problem("centrifugo.separator", "must be \".\" or \":\"");
        }
        if !matches!(&*self.member, "connection" | "user") {
            problem("centrifugo.member", "must be \"connection\" or \"user\"");
        }
        for (key, value) in [
            ("centrifugo.issuer", &self.issuer),
            ("centrifugo.audience", &self.audience),
        ] {
            if value.trim() != value {
                problem(key, "must not begin or end with white space");
            }
        }
        for (key, patterns) in [
            (
                "centrifugo.user_channel_patterns",
                &self.user_channel_patterns,
            ),
            ("centrifugo.presence", &self.presence),
            ("centrifugo.join_leave", &self.join_leave),
        ] {
            for bad in patterns
                .iter()
                .filter(|one| one.parse::<TopicPattern>().is_err())
            {
                let why = format!(
                    "`{bad}` is not a topic pattern. For the namespace `chat:`, write `chat.>` and \
                     set `centrifugo.separator` to \":\""
                );
                problem(key, &why);
            }
        }
    }
}

/// What all connections and API requests of a node share.
pub(super) struct Settings {
    pub(super) secret: Secret,
    pub(super) issuer: String,
    pub(super) audience: String,
    pub(super) api_key: Option<Secret>,
    pub(super) naming: Naming,
    pub(super) user_channels: Patterns,
    pub(super) presence: Patterns,
    pub(super) join_leave: Patterns,
    pub(super) member_is_user: bool,
}

impl Settings {
    pub(super) fn new(config: &Config, gateway: &Gateway) -> Self {
        let api_key = config.api_key_source();
        Self {
            secret: gateway.secret(&config.secret_source().key),
            issuer: config.issuer.clone(),
            audience: config.audience.clone(),
            api_key: api_key.is_set().then(|| gateway.secret(&api_key.key)),
            naming: if config.separator == ":" {
                Naming::Colons
            } else {
                Naming::Dots
            },
            user_channels: match &config.user_channel_patterns[..] {
                [] if config.user_channels => Patterns::new(&[">".to_owned()]),
                listed => Patterns::new(listed),
            },
            presence: Patterns::new(&config.presence),
            join_leave: Patterns::new(&config.join_leave),
            member_is_user: config.member == "user",
        }
    }
}

pub(super) struct Patterns(Vec<TopicPattern>);

impl Patterns {
    fn new(validated: &[String]) -> Self {
        Self(
            validated
                .iter()
                .filter_map(|one| one.parse().ok())
                .collect(),
        )
    }

    pub(super) fn contains(&self, topic: &TopicName) -> bool {
        self.0.iter().any(|pattern| pattern.matches(topic))
    }
}
