//! Selectors, which choose the topics that a subscriber wants or that a token allows.

mod automaton;
mod registry;
mod template;
#[cfg(test)]
mod tests;
mod text;
mod url_pattern;

use std::sync::{Arc, OnceLock};

use fanfare_core::receipt::Refusal;
use serde::{Deserialize, Serialize};
use url::Url;
use xxhash_rust::xxh3::xxh3_64;

use super::Version;
use super::form::check_identifier;
use crate::problem::invalid;
pub(super) use automaton::Budget;
use registry::Pattern;
pub(super) use registry::{Matches, Registry};

const MAX_BYTES: usize = 2_048;
/// The key of `*` in a relay's index. Patterns have their ids as keys, and topics their hashes.
pub(super) const WILDCARD_KEY: u64 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    /// The only kind of 0.x. It matches itself, and its expansions if it is a URI template.
    Template,
    Exact,
    UrlPattern,
}

impl Kind {
    pub(super) fn from_match_type(name: &str) -> Option<Self> {
        [Self::Exact, Self::UrlPattern]
            .into_iter()
            .find(|kind| kind.match_type() == Some(name))
    }

    /// Returns the name in version 1.0.
    pub(super) fn match_type(self) -> Option<&'static str> {
        match self {
            Self::Template => None,
            Self::Exact => Some("exact"),
            Self::UrlPattern => Some("urlpattern"),
        }
    }

    pub(super) fn version(self) -> Version {
        self.match_type().map_or(Version::V0, |_| Version::V1)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Selector {
    pub(super) kind: Kind,
    pub(super) text: Arc<str>,
}

impl Selector {
    pub(super) fn new(kind: Kind, text: &str) -> Result<Self, Refusal> {
        let name = kind.match_type().map_or("topic", |_| "match");
        if text.len() > MAX_BYTES {
            return Err(
                invalid(format!("a selector can have at most {MAX_BYTES} bytes")).field(name),
            );
        }
        check_identifier(name, text, kind.version())?;
        Ok(Self {
            kind,
            text: text.into(),
        })
    }
}

/// A topic, prepared for being compared with many selectors.
pub(super) struct Topic {
    pub(super) text: Box<str>,
    pub(super) key: u64,
    url: OnceLock<Option<Box<Url>>>,
}

impl Topic {
    pub(super) fn new(text: &str) -> Self {
        Self {
            text: text.into(),
            key: xxh3_64(text.as_bytes()),
            url: OnceLock::new(),
        }
    }

    /// Resolves the topic against `base`, which must be the same in every call.
    pub(super) fn url(&self, base: &Url) -> Option<&Url> {
        self.url
            .get_or_init(|| base.join(&self.text).ok().map(Box::new))
            .as_deref()
    }
}

/// A compiled set of selectors.
#[derive(Default)]
pub(super) struct Selection {
    has_wildcard: bool,
    /// Topics with their keys, sorted.
    exact: Box<[(u64, Arc<str>)]>,
    patterns: Box<[Arc<Pattern>]>,
}

impl Selection {
    pub(super) fn compile(
        selectors: &[Selector],
        registry: &Arc<Registry>,
        budget: &mut Budget,
    ) -> Result<Self, Refusal> {
        let (mut has_wildcard, mut exact, mut patterns) = (false, Vec::new(), Vec::new());
        for selector @ Selector { kind, text } in selectors {
            if &**text == "*" {
                has_wildcard = true;
                continue;
            }
            if *kind != Kind::UrlPattern {
                exact.push((xxh3_64(text.as_bytes()), text.clone()));
            }
            patterns.extend(registry.compile(selector, budget).map_err(|mut why| {
                why.detail = format!("the selector `{text:.200}` {}", why.detail);
                why
            })?);
        }
        exact.sort_unstable();
        Ok(Self {
            has_wildcard,
            exact: exact.into(),
            patterns: patterns.into(),
        })
    }

    pub(super) fn union<'a>(parts: impl Iterator<Item = &'a Self> + Clone) -> Self {
        let mut exact = Box::from_iter(parts.clone().flat_map(|part| &part.exact).cloned());
        exact.sort_unstable();
        Self {
            has_wildcard: parts.clone().any(|part| part.has_wildcard),
            exact,
            patterns: parts.flat_map(|part| &part.patterns).cloned().collect(),
        }
    }

    pub(super) fn matches(&self, topic: &Topic) -> bool {
        self.matches_any(std::slice::from_ref(topic), None)
    }

    /// Returns true if any topic matches. Patterns that `known` covers are not evaluated again.
    pub(super) fn matches_any(&self, topics: &[Topic], known: Option<&Matches>) -> bool {
        let is_listed = |topic: &Topic| {
            let wanted = (topic.key, &*topic.text);
            self.exact
                .binary_search_by(|(key, text)| (*key, &**text).cmp(&wanted))
                .is_ok()
        };
        let fits = |pattern: &Arc<Pattern>| {
            let evaluate = || topics.iter().any(|topic| pattern.matches(topic));
            known
                .and_then(|known| known.get(pattern))
                .unwrap_or_else(evaluate)
        };
        (self.has_wildcard && !topics.is_empty())
            || topics.iter().any(is_listed)
            || self.patterns.iter().any(fits)
    }

    /// Returns the keys under which a relay finds a subscriber with this selection.
    pub(super) fn keys(&self) -> Box<[u64]> {
        let exact = self.exact.iter().map(|(key, _)| *key);
        let patterns = self.patterns.iter().map(|pattern| pattern.id);
        exact
            .chain(patterns)
            .chain(self.has_wildcard.then_some(WILDCARD_KEY))
            .collect()
    }
}
