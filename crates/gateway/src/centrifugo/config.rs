//! The `[centrifugo]` section of the configuration, and its parsed form.

mod paths;
mod proxy;

use std::path::PathBuf;

use fanfare_core::code::Code;
use fanfare_core::grant::Grants;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::receipt::Refusal;
use serde::{Deserialize, Serialize};

use super::channel::Naming;
use super::channel_regex::{ChannelRegex, is_namespace};
use super::single_connection::Seats;
use crate::Gateway;
use crate::config::Hidden;
use crate::dialect::{Secret, SecretSource};
pub use paths::Paths;
pub(super) use paths::route;
pub use proxy::ProxyConfig;
pub(super) use proxy::passable;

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
    /// Percent-encodes what a topic name cannot contain, instead of refusing the channel.
    pub escape_channels: bool,
    /// Entries such as `chat:^[0-9]+$`, which limit the channels that clients name in a namespace.
    pub channel_regex: Vec<String>,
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
    /// The patterns of topics that have neither `history` nor recovery.
    pub no_history: Vec<String>,
    /// The patterns of topics in which a recovery returns only the latest publication.
    pub cache_recovery: Vec<String>,
    /// The patterns of topics to which a user may publish while subscribed.
    pub subscriber_publish: Vec<String>,
    /// The same for clients without a user.
    pub anonymous_subscriber_publish: Vec<String>,
    /// The patterns of topics whose history a user may read without the grant `history`.
    pub subscriber_history: Vec<String>,
    pub anonymous_subscriber_history: Vec<String>,
    /// The patterns of topics whose members a subscribed user may see without the grant `presence`.
    pub subscriber_presence: Vec<String>,
    pub anonymous_subscriber_presence: Vec<String>,
    /// The patterns of topics in which even a subscriber that may not read the history recovers.
    pub recovery: Vec<String>,
    /// Entries such as `chat.>=10`, which limit `history` and recovery to the newest messages.
    pub history_size: Vec<String>,
    /// Subscribes each user to `#USER`, or with a namespace to `NAMESPACE:#USER`.
    pub personal_channel: bool,
    pub personal_channel_namespace: String,
    /// Makes a user's new connection close the older ones, on all nodes.
    pub single_connection: bool,
    /// Serves `/connection/uni_sse`.
    pub uni_sse: bool,
    /// Serves `/connection/uni_websocket`.
    pub uni_websocket: bool,
    pub paths: Paths,
    pub proxy: ProxyConfig,
}

impl Default for Config {
    fn default() -> Self {
        let everywhere = || vec![">".to_owned()];
        Self {
            enabled: false,
            secret: Hidden::default(),
            secret_file: PathBuf::new(),
            issuer: String::new(),
            audience: String::new(),
            api_key: Hidden::default(),
            api_key_file: PathBuf::new(),
            separator: ".".to_owned(),
            escape_channels: false,
            channel_regex: Vec::new(),
            user_channels: false,
            user_channel_patterns: Vec::new(),
            presence: Vec::new(),
            join_leave: Vec::new(),
            member: "connection".to_owned(),
            no_history: Vec::new(),
            cache_recovery: Vec::new(),
            subscriber_publish: Vec::new(),
            anonymous_subscriber_publish: Vec::new(),
            subscriber_history: everywhere(),
            anonymous_subscriber_history: everywhere(),
            subscriber_presence: everywhere(),
            anonymous_subscriber_presence: everywhere(),
            recovery: everywhere(),
            history_size: Vec::new(),
            personal_channel: false,
            personal_channel_namespace: String::new(),
            single_connection: false,
            uni_sse: false,
            uni_websocket: false,
            paths: Paths::default(),
            proxy: ProxyConfig::default(),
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
        for (name, patterns) in [
            ("user_channel_patterns", &self.user_channel_patterns),
            ("presence", &self.presence),
            ("join_leave", &self.join_leave),
            ("no_history", &self.no_history),
            ("cache_recovery", &self.cache_recovery),
            ("subscriber_publish", &self.subscriber_publish),
            (
                "anonymous_subscriber_publish",
                &self.anonymous_subscriber_publish,
            ),
            ("subscriber_history", &self.subscriber_history),
            (
                "anonymous_subscriber_history",
                &self.anonymous_subscriber_history,
            ),
            ("subscriber_presence", &self.subscriber_presence),
            (
                "anonymous_subscriber_presence",
                &self.anonymous_subscriber_presence,
            ),
            ("recovery", &self.recovery),
        ] {
            check_patterns(&format!("centrifugo.{name}"), patterns, problem);
        }
        for bad in self
            .history_size
            .iter()
            .filter(|one| parse_size(one).is_none())
        {
            let why = format!("`{bad}` must be a topic pattern and a count, such as `chat.>=10`");
            problem("centrifugo.history_size", &why);
        }
        for why in self.channel_regexes().filter_map(Result::err) {
            problem("centrifugo.channel_regex", &why);
        }
        if !is_namespace(&self.personal_channel_namespace) {
            let why = "must be the name of a namespace, of letters, digits, `-`, `_` and `.`";
            problem("centrifugo.personal_channel_namespace", why);
        }
        if self.single_connection && !self.personal_channel {
            problem(
                "centrifugo.single_connection",
                "needs `centrifugo.personal_channel`",
            );
        }
        self.paths.validate(problem);
        self.proxy.validate(problem);
    }

    fn channel_regexes(&self) -> impl Iterator<Item = Result<ChannelRegex, String>> {
        let separator = if self.separator == ":" { ':' } else { '.' };
        let entries = self.channel_regex.iter();
        entries.map(move |entry| ChannelRegex::new(entry, separator))
    }

    fn naming(&self) -> Naming {
        match (&*self.separator, self.escape_channels) {
            (":", false) => Naming::Colons,
            (":", true) => Naming::EscapedColons,
            (_, false) => Naming::Dots,
            (_, true) => Naming::EscapedDots,
        }
    }

    fn personal_prefix(&self) -> String {
        match &*self.personal_channel_namespace {
            "" => "#".to_owned(),
            namespace => format!("{namespace}:#"),
        }
    }
}

fn parse_size(entry: &str) -> Option<(TopicPattern, u64)> {
    let (pattern, count) = entry.rsplit_once('=')?;
    pattern.trim().parse().ok().zip(count.trim().parse().ok())
}

fn check_patterns(key: &str, patterns: &[String], problem: &mut dyn FnMut(&str, &str)) {
    let is_invalid = |one: &&String| one.parse::<TopicPattern>().is_err();
    for bad in patterns.iter().filter(is_invalid) {
        let why = format!(
            "`{bad}` is not a topic pattern. For the namespace `chat:`, write `chat.>` and set \
             `centrifugo.separator` to \":\""
        );
        problem(key, &why);
    }
}

/// What a client that returns to a channel receives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Recovery {
    /// The channel has no history.
    Nothing,
    Latest,
    Everything,
}

/// What all connections and API requests of a node share.
pub(super) struct Settings {
    pub(super) secret: Secret,
    pub(super) issuer: String,
    pub(super) audience: String,
    pub(super) api_key: Option<Secret>,
    pub(super) naming: Naming,
    channel_regexes: Vec<ChannelRegex>,
    pub(super) user_channels: Patterns,
    pub(super) presence: Patterns,
    pub(super) join_leave: Patterns,
    pub(super) member_is_user: bool,
    no_history: Patterns,
    cache_recovery: Patterns,
    pub(super) subscriber_publish: SubscriberRight,
    subscriber_history: SubscriberRight,
    pub(super) subscriber_presence: SubscriberRight,
    pub(super) forced_recovery: Patterns,
    history_sizes: Vec<(TopicPattern, u64)>,
    /// True if a proxy extends connections, in place of their clients.
    pub(super) has_refresh_proxy: bool,
    /// The topics in which a proxy does so for subscriptions.
    pub(super) sub_refresh: Patterns,
    /// What precedes the user in a personal channel, if there are any.
    personal_prefix: Option<String>,
    /// `None` if a user may have several connections.
    pub(super) seats: Option<Seats>,
}

impl Settings {
    pub(super) fn new(config: &Config, gateway: &Gateway) -> Self {
        let api_key = config.api_key_source();
        Self {
            secret: gateway.secret(&config.secret_source().key),
            issuer: config.issuer.clone(),
            audience: config.audience.clone(),
            api_key: api_key.is_set().then(|| gateway.secret(&api_key.key)),
            naming: config.naming(),
            channel_regexes: config
                .channel_regexes()
                .collect::<Result<_, _>>()
                .expect("the configuration has been validated"),
            user_channels: match &config.user_channel_patterns[..] {
                [] if config.user_channels => Patterns::new(&[">".to_owned()]),
                listed => Patterns::new(listed),
            },
            presence: Patterns::new(&config.presence),
            join_leave: Patterns::new(&config.join_leave),
            member_is_user: config.member == "user",
            no_history: Patterns::new(&config.no_history),
            cache_recovery: Patterns::new(&config.cache_recovery),
            subscriber_publish: SubscriberRight::new(
                &config.subscriber_publish,
                &config.anonymous_subscriber_publish,
            ),
            subscriber_history: SubscriberRight::new(
                &config.subscriber_history,
                &config.anonymous_subscriber_history,
            ),
            subscriber_presence: SubscriberRight::new(
                &config.subscriber_presence,
                &config.anonymous_subscriber_presence,
            ),
            forced_recovery: Patterns::new(&config.recovery),
            history_sizes: config
                .history_size
                .iter()
                .filter_map(|one| parse_size(one))
                .collect(),
            has_refresh_proxy: !config.proxy.refresh_url.is_empty(),
            sub_refresh: Patterns::new(&config.proxy.sub_refresh),
            personal_prefix: config.personal_channel.then(|| config.personal_prefix()),
            seats: config.single_connection.then(Seats::default),
        }
    }

    /// Returns the topic if `channel_regex` lets a client name its channel.
    pub(super) fn check_regex(&self, topic: TopicName) -> Result<TopicName, Refusal> {
        if self.channel_regexes.is_empty() {
            return Ok(topic);
        }
        let channel = self.naming.channel(&topic);
        if self.channel_regexes.iter().all(|one| one.allows(&channel)) {
            return Ok(topic);
        }
        let why = "`channel` does not match `centrifugo.channel_regex`";
        Err(Refusal::new(Code::InvalidTopic, why).topic(topic))
    }

    pub(super) fn recovery(&self, topic: &TopicName) -> Recovery {
        if self.no_history.contains(topic) {
            Recovery::Nothing
        } else if self.cache_recovery.contains(topic) {
            Recovery::Latest
        } else {
            Recovery::Everything
        }
    }

    /// Returns how many of a topic's newest messages are its channel's history.
    pub(super) fn history_size(&self, topic: &TopicName) -> u64 {
        let mut sizes = self.history_sizes.iter();
        let entry = sizes.find(|(pattern, _)| pattern.matches(topic));
        entry.map_or(u64::MAX, |(_, size)| *size)
    }

    /// Returns true if a client that may subscribe to a topic may also read its history.
    pub(super) fn shows_history(&self, user: &str, grants: &Grants, topic: &TopicName) -> bool {
        self.subscriber_history.allows(user, topic)
            || grants.history.iter().any(|pattern| pattern.matches(topic))
    }

    pub(super) fn personal_channel(&self, user: &str) -> Option<String> {
        let prefix = self.personal_prefix.as_ref().filter(|_| !user.is_empty())?;
        Some(format!("{prefix}{user}"))
    }
}

/// The topics in which a subscription includes another right.
pub(super) struct SubscriberRight {
    users: Patterns,
    anonymous: Patterns,
}

impl SubscriberRight {
    fn new(users: &[String], anonymous: &[String]) -> Self {
        Self {
            users: Patterns::new(users),
            anonymous: Patterns::new(anonymous),
        }
    }

    pub(super) fn allows(&self, user: &str, topic: &TopicName) -> bool {
        if user.is_empty() {
            self.anonymous.contains(topic)
        } else {
            self.users.contains(topic)
        }
    }
}

pub(super) struct Patterns(Vec<TopicPattern>);

impl Patterns {
    pub(super) fn new(validated: &[String]) -> Self {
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
