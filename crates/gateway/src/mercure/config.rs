//! The `[mercure]` section of the configuration.

use std::path::PathBuf;

use http::HeaderName;
use serde::{Deserialize, Serialize};
use url::Url;

use super::HUB_PATH;
use crate::config::Hidden;
use crate::dialect::SecretSource;
use crate::origin_list;

pub(super) const METADATA_PREFIX: &str = "/.well-known/oauth-protected-resource";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// The HMAC secret of publishers' tokens.
    pub publisher_secret: Hidden,
    pub publisher_secret_file: PathBuf,
    /// The public keys of publishers' tokens, as PEM or a JSON Web Key Set.
    pub publisher_key_file: PathBuf,
    pub subscriber_secret: Hidden,
    pub subscriber_secret_file: PathBuf,
    pub subscriber_key_file: PathBuf,
    /// Accepts subscribers without a token.
    pub anonymous: bool,
    /// Publishes subscription events, and serves the subscription API.
    pub subscriptions: bool,
    /// The `iss` and `aud` of 1.0 tokens, which are refused unless both are set.
    pub issuer: String,
    pub audience: String,
    /// The cookie with a page's token. Default: the standard names of both versions.
    pub cookie_name: String,
    /// The pages that may publish with the cookie, among those whose cookies the edge accepts.
    pub publish_origins: Vec<String>,
    /// Sends `$cursor` events. Default: `true`.
    pub cursor_events: bool,
    /// Takes an update with an `id` for a retry if an equal one was stored within `dedup_age`.
    pub deduplicate: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            publisher_secret: Hidden::default(),
            publisher_secret_file: PathBuf::new(),
            publisher_key_file: PathBuf::new(),
            subscriber_secret: Hidden::default(),
            subscriber_secret_file: PathBuf::new(),
            subscriber_key_file: PathBuf::new(),
            anonymous: false,
            subscriptions: false,
            issuer: String::new(),
            audience: String::new(),
            cookie_name: String::new(),
            publish_origins: Vec::new(),
            cursor_events: true,
            deduplicate: false,
        }
    }
}

impl Config {
    pub(super) fn publisher_source(&self) -> SecretSource {
        let (value, file) = (&self.publisher_secret, &self.publisher_secret_file);
        SecretSource::new("mercure.publisher_secret", value, file)
            .with_public_keys("mercure.publisher_key_file", &self.publisher_key_file)
    }

    pub(super) fn subscriber_source(&self) -> SecretSource {
        let (value, file) = (&self.subscriber_secret, &self.subscriber_secret_file);
        SecretSource::new("mercure.subscriber_secret", value, file)
            .with_public_keys("mercure.subscriber_key_file", &self.subscriber_key_file)
    }

    pub(super) fn validate(&self, problem: &mut dyn FnMut(&str, &str)) {
        // The names of cookies and of headers have the same syntax.
        if self.cookie_names()[0].parse::<HeaderName>().is_err() {
            let why = "must be one cookie name, such as `mercureAuthorization`";
            problem("mercure.cookie_name", why);
        }
        for why in origin_list::problems(&self.publish_origins) {
            problem("mercure.publish_origins", &why);
        }
        for (key, value) in [
            ("mercure.issuer", &self.issuer),
            ("mercure.audience", &self.audience),
        ] {
            if value.trim() != value {
                problem(key, "must not begin or end with white space");
            }
        }
    }

    pub(super) fn accepts_v1_tokens(&self) -> bool {
        !self.issuer.is_empty() && !self.audience.is_empty()
    }

    /// Returns the cookies of 1.0 and 0.x, in order of precedence.
    pub(super) fn cookie_names(&self) -> [&str; 2] {
        match &*self.cookie_name {
            "" => ["__Secure-mercure_access_token", "mercureAuthorization"],
            name => [name; 2],
        }
    }

    /// Returns the base of relative topics and patterns. It must not depend on a request's `Host`,
    /// or a client could change what its token matches.
    pub(super) fn base_url(&self) -> Url {
        let placeholder = || Url::parse("https://hub.invalid").ok();
        let origin = self.audience_url().or_else(placeholder);
        origin
            .and_then(|url| url.join(HUB_PATH).ok())
            .expect("an HTTP URL can be a base")
    }

    /// Returns the location that RFC 9728 derives from the audience.
    pub(super) fn metadata_url(&self) -> Option<Url> {
        let url = self.audience_url()?;
        let path = url.path().trim_end_matches('/');
        url.join(&format!("{METADATA_PREFIX}{path}")).ok()
    }

    fn audience_url(&self) -> Option<Url> {
        let url = Url::parse(&self.audience).ok()?;
        matches!(url.scheme(), "http" | "https").then_some(url)
    }
}
