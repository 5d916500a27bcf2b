//! The distinct patterns that are in use on a node, indexed by their literal prefixes. An update is
//! compared only with those whose prefix it has, so a pattern for each user costs little.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use fanfare_core::receipt::Refusal;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use url::Url;
use xxhash_rust::xxh3::xxh3_64;

use super::automaton::{Automata, Budget};
use super::text::TextMatcher;
use super::url_pattern::UrlMatcher;
use super::{Kind, Selector, Topic, template};

/// The memory that a pattern needs in addition to its text and its automata.
const PATTERN_OVERHEAD: usize = 512;

enum Matcher {
    Template(TextMatcher),
    Url(UrlMatcher),
}

/// A compiled selector. It is in its registry until it is dropped.
pub(super) struct Pattern {
    /// Ids ascend from 1, and are never reused.
    pub(super) id: u64,
    key: Key,
    matcher: Matcher,
    registry: Arc<Registry>,
    _memory: OwnedSemaphorePermit,
}

impl Pattern {
    pub(super) fn matches(&self, topic: &Topic) -> bool {
        match &self.matcher {
            Matcher::Template(matcher) => matcher.matches(&topic.text),
            Matcher::Url(matcher) => topic
                .url(&self.registry.base)
                .is_some_and(|url| matcher.matches(url)),
        }
    }
}

impl Drop for Pattern {
    fn drop(&mut self) {
        let patterns = &mut self.registry.index.lock().patterns;
        // Another request may already have registered the same selector again.
        if patterns
            .get(&self.key)
            .is_some_and(|entry| entry.strong_count() == 0)
        {
            patterns.remove(&self.key);
        }
    }
}

/// The result of comparing an update's topics with all patterns that existed at the time.
pub(in crate::mercure) struct Matches {
    last_id: u64,
    /// The patterns that match, sorted.
    pub(in crate::mercure) ids: Box<[u64]>,
}

impl Matches {
    pub(super) fn get(&self, pattern: &Pattern) -> Option<bool> {
        (pattern.id <= self.last_id).then(|| self.ids.binary_search(&pattern.id).is_ok())
    }
}

/// A kind of pattern, with the length and the hash of a prefix of the topic or of its URL's path.
type Prefix = (Kind, usize, u64);
type Key = (Prefix, Arc<str>);

fn prefix(kind: Kind, bytes: &[u8]) -> Prefix {
    (kind, bytes.len(), xxh3_64(bytes))
}

#[derive(Default)]
struct Index {
    last_id: u64,
    patterns: BTreeMap<Key, Weak<Pattern>>,
}

impl Index {
    fn starting_at(&self, first: Prefix) -> impl Iterator<Item = (Prefix, &Weak<Pattern>)> {
        self.patterns
            .range((first, Arc::default())..)
            .map(|((prefix, _), pattern)| (*prefix, pattern))
    }

    /// Returns the shortest length of a prefix that is at least `min`.
    fn next_length(&self, kind: Kind, min: usize) -> Option<usize> {
        let ((found, length, _), _) = self.starting_at((kind, min, 0)).next()?;
        (found == kind).then_some(length)
    }

    fn add_candidates(&self, kind: Kind, text: &str, out: &mut Vec<Arc<Pattern>>) {
        let mut min = 0;
        while let Some(length) = self
            .next_length(kind, min)
            .filter(|length| *length <= text.len())
        {
            let wanted = prefix(kind, &text.as_bytes()[..length]);
            let entries = self
                .starting_at(wanted)
                .take_while(|(found, _)| *found == wanted);
            out.extend(entries.filter_map(|(_, pattern)| pattern.upgrade()));
            min = length + 1;
        }
    }
}

pub(in crate::mercure) struct Registry {
    /// The base of relative topics and URL patterns.
    pub(in crate::mercure) base: Url,
    pub(super) automata: Automata,
    /// No pattern may be dropped under this lock.
    index: Mutex<Index>,
}

impl Registry {
    pub(in crate::mercure) fn new(base: Url) -> Arc<Self> {
        Arc::new(Self {
            base,
            automata: Automata::new(),
            index: Mutex::default(),
        })
    }

    /// Returns `None` for a selector that matches only itself.
    pub(super) fn compile(
        self: &Arc<Self>,
        Selector { kind, text }: &Selector,
        budget: &mut Budget,
    ) -> Result<Option<Arc<Pattern>>, Refusal> {
        let matcher = match kind {
            Kind::Exact => None,
            Kind::Template => {
                template::compile(text, &self.automata, budget)?.map(Matcher::Template)
            }
            Kind::UrlPattern => Some(Matcher::Url(UrlMatcher::compile(
                text,
                &self.base,
                &self.automata,
                budget,
            )?)),
        };
        let Some(matcher) = matcher else {
            return Ok(None);
        };
        let (Matcher::Template(indexed) | Matcher::Url(UrlMatcher { path: indexed, .. })) =
            &matcher;
        let key = (prefix(*kind, indexed.prefix.as_bytes()), text.clone());
        let mut index = self.index.lock();
        if let Some(existing) = index.patterns.get(&key).and_then(Weak::upgrade) {
            return Ok(Some(existing));
        }
        index.last_id += 1;
        let pattern = Arc::new(Pattern {
            _memory: self.automata.reserve(PATTERN_OVERHEAD + 2 * text.len())?,
            id: index.last_id,
            key: key.clone(),
            matcher,
            registry: self.clone(),
        });
        index.patterns.insert(key, Arc::downgrade(&pattern));
        Ok(Some(pattern))
    }

    pub(in crate::mercure) fn evaluate(&self, topics: &[Topic]) -> Matches {
        let (last_id, needs_urls) = {
            let index = self.index.lock();
            (
                index.last_id,
                index.next_length(Kind::UrlPattern, 0).is_some(),
            )
        };
        let (mut ids, mut candidates) = (BTreeSet::new(), Vec::new());
        for topic in topics {
            self.index
                .lock()
                .add_candidates(Kind::Template, &topic.text, &mut candidates);
            if needs_urls && let Some(url) = topic.url(&self.base) {
                self.index
                    .lock()
                    .add_candidates(Kind::UrlPattern, url.path(), &mut candidates);
            }
            ids.extend(
                candidates
                    .drain(..)
                    .filter(|one| one.matches(topic))
                    .map(|one| one.id),
            );
        }
        Matches {
            last_id,
            ids: ids.into_iter().collect(),
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.index.lock().patterns.len()
    }
}
