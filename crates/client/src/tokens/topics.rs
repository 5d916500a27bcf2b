//! The topics that a call of the token function names.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fanfare_types::name::{TopicName, TopicPattern};

/// A call names at most this many topics of single requests, since a token has room for few more.
const MAX_REQUESTED: usize = 100;

/// How the client needs a topic.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Need {
    /// For a subscription or a join.
    Lasting,
    /// For a publish, a page or `who`.
    Request,
}

/// The topics in use, each with the number of its users.
#[derive(Default)]
pub(super) struct Topics {
    lasting: BTreeMap<TopicName, usize>,
    requested: BTreeMap<TopicName, usize>,
    /// The topics of refused requests, newest first. Later tokens should still grant them.
    refused: VecDeque<TopicName>,
    /// The pattern of each wildcard subscription.
    patterns: Vec<TopicPattern>,
}

impl Topics {
    fn counts(&mut self, need: Need) -> &mut BTreeMap<TopicName, usize> {
        match need {
            Need::Lasting => &mut self.lasting,
            Need::Request => &mut self.requested,
        }
    }

    pub(super) fn add(&mut self, topic: &TopicName, need: Need) {
        *self.counts(need).entry(topic.clone()).or_default() += 1;
    }

    pub(super) fn remove(&mut self, topic: &TopicName, need: Need) {
        let counts = self.counts(need);
        match counts.get_mut(topic) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => drop(counts.remove(topic)),
        }
    }

    pub(super) fn add_pattern(&mut self, pattern: &TopicPattern) {
        self.patterns.push(pattern.clone());
    }

    pub(super) fn remove_pattern(&mut self, pattern: &TopicPattern) {
        if let Some(at) = self.patterns.iter().position(|other| other == pattern) {
            self.patterns.swap_remove(at);
        }
    }

    /// Returns the patterns for the next call.
    pub(super) fn patterns(&self) -> Vec<TopicPattern> {
        let distinct: BTreeSet<_> = self.patterns.iter().collect();
        distinct.into_iter().cloned().collect()
    }

    pub(super) fn on_refused(&mut self, topic: &TopicName) {
        self.refused.retain(|other| other != topic);
        self.refused.push_front(topic.clone());
        self.refused.truncate(MAX_REQUESTED);
    }

    /// One user's topics are not sent along when another one logs in.
    pub(super) fn on_logout(&mut self) {
        self.refused.clear();
    }

    /// Returns the topics for the next call. Refused requests that still wait come first, so that
    /// each call settles some.
    pub(super) fn named(&self) -> BTreeSet<TopicName> {
        let refused = self.refused.iter();
        let blocked = refused.filter(|topic| self.requested.contains_key(*topic));
        let mut named = BTreeSet::new();
        for topic in blocked.chain(self.requested.keys()).chain(&self.refused) {
            if named.len() == MAX_REQUESTED {
                break;
            }
            named.insert(topic.clone());
        }
        named.extend(self.lasting.keys().cloned());
        named
    }
}
