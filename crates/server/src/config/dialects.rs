//! What the sections of all dialects have in common: secrets, presets and warnings.

use fanfare_core::name::TopicPattern;
use fanfare_gateway::dialect::{Dialect, SecretSource};

use super::Config;

const WITHOUT_TOKEN: &str = "native clients without a token";
const USERS: &str = "users of Centrifugo and of an identity provider";

impl Config {
    /// Returns the dialects that are enabled.
    pub(crate) fn dialects(&self) -> impl Iterator<Item = &dyn Dialect> {
        let all = self.dialect_sections().map(|(_, dialect)| dialect);
        all.filter(|dialect| dialect.is_enabled())
    }

    /// Returns the secrets that are set for enabled dialects.
    pub(crate) fn dialect_secrets(&self) -> impl Iterator<Item = SecretSource> {
        let all = self.dialects().flat_map(Dialect::secrets);
        all.filter(SecretSource::is_set)
    }

    /// Returns the claims that limit a token to one topic.
    pub(crate) fn topic_claims(&self) -> Vec<&'static str> {
        self.dialects().filter_map(Dialect::topic_claim).collect()
    }

    /// Returns the keys that `fanfare dev` sets for dialects, with their values.
    pub(super) fn presets(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let all = self.dialect_sections();
        all.flat_map(|(_, dialect)| dialect.presets().iter().copied())
    }

    /// Returns the secrets that this node must not use, because they are public and other machines
    /// can reach it.
    pub(crate) fn forbidden_secrets(&self) -> Vec<&'static str> {
        let is_exposed = !self.edge.listen.ip().to_canonical().is_loopback();
        let presets = self
            .presets()
            .filter(|(key, _)| is_exposed && super::layers::is_secret(key));
        presets.map(|(_, value)| value).collect()
    }

    /// Returns a warning for each setting that lets other clients bypass a dialect's credentials.
    pub fn open_dialect_warnings(&self) -> Vec<String> {
        let (anonymous, user) = (&self.auth.anonymous, &self.auth.user);
        let mut warnings = Vec::new();
        for private in self.dialects().flat_map(Dialect::private_topics) {
            let opens = |template: &String| {
                let both = for_any_user(template).zip(private.parse::<TopicPattern>().ok());
                both.is_some_and(|(pattern, private)| pattern.overlaps(&private))
            };
            let mut warn = |key: &str, clients: &str| {
                warnings.push(format!(
                    "`{key}` opens `{private}` to {clients}: the dialect's signatures and tokens do \
                     not protect these messages, even private ones"
                ));
            };
            if self.insecure_open {
                warn("insecure_open", WITHOUT_TOKEN);
            }
            for (lists, clients) in [
                (anonymous.lists("auth.anonymous"), WITHOUT_TOKEN),
                (user.lists("auth.user"), USERS),
            ] {
                for (key, _) in lists.iter().filter(|(_, list)| list.iter().any(opens)) {
                    warn(key, clients);
                }
            }
        }
        warnings
    }
}

/// Fills in a template. A whole segment could be any, because a user may be called `pusher`.
fn for_any_user(template: &str) -> Option<TopicPattern> {
    let segments = template.split('.');
    let is_placeholder = |segment: &str| ["{sub}", "{tenant}"].contains(&segment);
    let segments = segments.map(|one| if is_placeholder(one) { "*" } else { one });
    let pattern = Vec::from_iter(segments).join(".");
    pattern.replace("{sub}", "x").parse().ok()
}
