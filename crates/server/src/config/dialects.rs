//! What the sections of all dialects have in common: secrets, presets and warnings.

use fanfare_core::name::TopicPattern;
use fanfare_gateway::dialect::{Dialect, SecretSource};

use super::Config;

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

    /// Returns a warning for each setting that lets native clients bypass a dialect's credentials.
    pub fn open_dialect_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for private in self.dialects().flat_map(Dialect::private_topics) {
            let parsed = |text: &str| text.parse::<TopicPattern>().ok();
            let opens = |pattern: &String| {
                let both = parsed(pattern).zip(parsed(&private));
                both.is_some_and(|(pattern, private)| pattern.overlaps(&private))
            };
            let lists = self.auth.anonymous.lists("auth.anonymous").into_iter();
            let keys = lists.filter_map(|(key, list)| list.iter().any(opens).then_some(key));
            let open = self.insecure_open.then(|| "insecure_open".to_owned());
            warnings.extend(open.into_iter().chain(keys).map(|key| {
                format!(
                    "`{key}` opens `{private}` to native clients without a token: the dialect's signatures \
                     and tokens do not protect these messages, even private ones"
                )
            }));
        }
        warnings
    }
}
