//! The `[pusher]` section of the configuration.

use std::collections::BTreeSet;
use std::path::PathBuf;

use fanfare_core::hook::Hooks;
use fanfare_outbound::hook::check_url;
use serde::{Deserialize, Serialize};

use super::webhook_event::Name;
use crate::config::Hidden;
use crate::dialect::SecretSource;
use crate::origin_list;
use crate::socket::pace;

/// The first app, whose keys are those of [`AppConfig`], and any further apps. The keys are
/// repeated, because serde cannot report an unknown key or its path through `flatten`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    pub app_id: String,
    pub key: String,
    pub secret: Hidden,
    pub secret_file: PathBuf,
    pub client_events: bool,
    pub client_event_rate: u32,
    pub subscription_count: bool,
    pub watchlists: bool,
    pub resume: bool,
    pub numeric_user_ids: bool,
    pub allowed_origins: Vec<String>,
    pub webhook_url: String,
    pub webhook_events: Vec<String>,
    /// More apps, which inherit nothing from the first.
    pub apps: Vec<AppConfig>,
    /// A prefix under which the routes of all apps are served too, like `REVERB_SERVER_PATH`.
    pub path: String,
}

/// The settings of one app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AppConfig {
    /// Identifies the app in the HTTP API and in topic names.
    pub app_id: String,
    /// Identifies the app to clients. It is public.
    pub key: String,
    /// Signs API requests, subscriptions, sign-ins and webhooks.
    pub secret: Hidden,
    pub secret_file: PathBuf,
    /// Lets clients send `client-…` events. Default: `true`.
    pub client_events: bool,
    /// The client events that a connection may send per second, and at once. With 0, only the limit
    /// of frames applies. Default: 10.
    pub client_event_rate: u32,
    /// Sends subscribers the number of a channel's subscriptions.
    pub subscription_count: bool,
    /// Tells signed-in users which users of their watchlists are online.
    pub watchlists: bool,
    /// Lets clients with the resume plugin request retained events. Default: `true`.
    pub resume: bool,
    /// Sends the ids of members as numbers if they are integers, as Reverb and soketi do.
    pub numeric_user_ids: bool,
    /// The hosts or origins whose pages may connect. If empty, all may.
    pub allowed_origins: Vec<String>,
    /// Where webhooks are sent. If empty, there are none.
    pub webhook_url: String,
    /// The events that webhooks report. Default: all.
    pub webhook_events: Vec<String>,
}

impl Default for AppConfig {
    fn default() -> Self {
        Config::default().first_app()
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            app_id: String::new(),
            key: String::new(),
            secret: Hidden::default(),
            secret_file: PathBuf::new(),
            client_events: true,
            client_event_rate: 10,
            subscription_count: false,
            watchlists: false,
            resume: true,
            numeric_user_ids: false,
            allowed_origins: Vec::new(),
            webhook_url: String::new(),
            webhook_events: Name::ALL.map(|name| <&str>::from(name).to_owned()).into(),
            apps: Vec::new(),
            path: String::new(),
        }
    }
}

impl Config {
    fn first_app(&self) -> AppConfig {
        AppConfig {
            app_id: self.app_id.clone(),
            key: self.key.clone(),
            secret: self.secret.clone(),
            secret_file: self.secret_file.clone(),
            client_events: self.client_events,
            client_event_rate: self.client_event_rate,
            subscription_count: self.subscription_count,
            watchlists: self.watchlists,
            resume: self.resume,
            numeric_user_ids: self.numeric_user_ids,
            allowed_origins: self.allowed_origins.clone(),
            webhook_url: self.webhook_url.clone(),
            webhook_events: self.webhook_events.clone(),
        }
    }

    /// Returns each section's name and settings, including those of a first app that is not set.
    pub(super) fn sections(&self) -> impl Iterator<Item = (String, AppConfig)> {
        let more = self.apps.iter().enumerate();
        let more = more.map(|(at, app)| (format!("pusher.apps[{at}]"), app.clone()));
        std::iter::once(("pusher".to_owned(), self.first_app())).chain(more)
    }

    /// Returns the sections that define an app.
    pub(super) fn defined_apps(&self) -> impl Iterator<Item = (String, AppConfig)> {
        self.sections().skip(usize::from(!self.has_first_app()))
    }

    /// Returns `path` with a `/` at the start and none at the end, unless it is empty.
    pub(super) fn prefix(&self) -> Option<String> {
        let path = self.path.trim_matches('/');
        (!path.is_empty()).then(|| format!("/{path}"))
    }

    fn has_first_app(&self) -> bool {
        let has_secret = self.first_app().secret_source("pusher").is_set();
        has_secret || !self.app_id.is_empty() || !self.key.is_empty()
    }

    /// Calls `problem` with each invalid key and its explanation.
    pub(super) fn validate(&self, problem: &mut dyn FnMut(&str, &str)) {
        let with_webhooks = self
            .sections()
            .filter(|(_, app)| !app.webhook_url.is_empty());
        if with_webhooks.count() > Hooks::MAX_INTERNAL {
            problem(
                "pusher.apps",
                &format!(
                    "at most {} apps can have a `webhook_url`",
                    Hooks::MAX_INTERNAL
                ),
            );
        }
        if !self.webhook_url.is_empty() && !self.has_first_app() {
            let why = "needs `pusher.app_id`, `key` and `secret`. Each of `pusher.apps` has its own `webhook_url`";
            problem("pusher.webhook_url", why);
        }
        let in_path = |byte: u8| byte.is_ascii_alphanumeric() || b"/._~-".contains(&byte);
        if !self.path.bytes().all(in_path) {
            problem(
                "pusher.path",
                "must be a path such as /ws, of letters, digits or any of `/._~-`",
            );
        }
        // The router would panic at a second `/v1/ready`.
        if self.path.trim_matches('/').split('/').next() == Some("v1") {
            problem("pusher.path", "must not be under /v1, the native API");
        }
        let (mut ids, mut keys) = (BTreeSet::new(), BTreeSet::new());
        for (section, app) in self.defined_apps() {
            let mut problem = |key: &str, why: &str| problem(&format!("{section}.{key}"), why);
            if !app.secret_source(&section).is_set() {
                problem("secret", "an app needs `secret` or `secret_file`");
            }
            app.validate_webhooks(&mut problem);
            let max_rate = pace::RATE.per_second;
            if app.client_event_rate > max_rate {
                let why = format!(
                    "must be at most {max_rate}, the frames that a connection may send per second. \
                     Write 0 for no further limit"
                );
                problem("client_event_rate", &why);
            }
            let in_id = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
            if !(1..=32).contains(&app.app_id.len()) || !app.app_id.bytes().all(in_id) {
                problem("app_id", "must have 1 to 32 letters, digits, `_` or `-`");
            } else if !ids.insert(app.app_id) {
                problem("app_id", "another app has the same id");
            }
            // Clients put the key into a URL without escaping it.
            let in_key = |byte: u8| byte.is_ascii_graphic() && !br"/\?#%&+".contains(&byte);
            if app.key.is_empty() || !app.key.bytes().all(in_key) {
                problem(
                    "key",
                    "an app needs a key of printable ASCII, without spaces or any of `/\\?#%&+`",
                );
            } else if app.key == app.secret.0 {
                problem("secret", "must differ from `key`, which is public");
            } else if !keys.insert(app.key) {
                problem("key", "another app has the same key");
            }
            for why in origin_list::problems(&app.allowed_origins) {
                problem("allowed_origins", &why);
            }
        }
    }
}

impl AppConfig {
    fn validate_webhooks(&self, problem: &mut dyn FnMut(&str, &str)) {
        if !self.webhook_url.is_empty()
            && let Err(why) = check_url(&self.webhook_url)
        {
            problem("webhook_url", why);
        }
        let known = Name::ALL.map(<&str>::from);
        for event in &self.webhook_events {
            if !known.contains(&event.as_str()) {
                problem(
                    "webhook_events",
                    &format!("`{event}` must be one of {}", known.join(", ")),
                );
            }
        }
    }

    pub(super) fn secret_source(&self, section: &str) -> SecretSource {
        SecretSource::new(secret_key(section), &self.secret, &self.secret_file)
    }
}

/// Returns the full name of a section's secret.
pub(super) fn secret_key(section: &str) -> String {
    format!("{section}.secret")
}
