//! Caches encoded poll responses. After a message to a popular topic, many polls have the same
//! query and the same result at the same time.

use std::sync::Arc;

use fanfare_core::gap::Item;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::rule::Html;
use fanfare_edge::fetch::{FetchResult, FetchedItem, FetchedTopic};
use fanfare_protocol::query::ReadQuery;
use parking_lot::Mutex;

use crate::v1::cacheable::Encoded;

/// The number of cached responses. Each slot keeps the last one for the topics that hash to it.
const SLOTS: usize = 64;
/// The maximum size of a cached body.
const MAX_BODY: usize = 64 << 10;

struct Entry {
    query: ReadQuery,
    topics: Vec<FetchedTopic>,
    /// A position identifies a message permanently, so the contents need not be compared.
    items: Vec<(TopicName, Position, Html)>,
    more: bool,
    cursor: String,
    encoded: Arc<Encoded>,
}

pub(super) struct ResponseCache([Mutex<Option<Entry>>; SLOTS]);

impl Default for ResponseCache {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Mutex::default()))
    }
}

impl ResponseCache {
    /// Returns the cached response for this query and result, or else calls `encode`.
    pub(super) fn get_or_encode(
        &self,
        query: &ReadQuery,
        found: &FetchResult,
        encode: impl FnOnce() -> Encoded,
    ) -> Arc<Encoded> {
        // The cursors of patterns differ between clients.
        if !query.patterns.is_empty() {
            return Arc::new(encode());
        }
        let hash = query.topics.first().map_or(0, |topic| topic.hash64());
        let slot = &self.0[usize::try_from(hash % SLOTS as u64).unwrap_or(0)];
        if let Some(kept) = &*slot.lock()
            && kept.matches(query, found)
        {
            return Arc::clone(&kept.encoded);
        }
        let encoded = Arc::new(encode());
        if encoded.body.len() <= MAX_BODY
            && let Some(kept) = Entry::new(query, found, &encoded)
        {
            *slot.lock() = Some(kept);
        }
        encoded
    }
}

impl Entry {
    /// Returns `None` for a result with a gap, which few clients share.
    fn new(query: &ReadQuery, found: &FetchResult, encoded: &Arc<Encoded>) -> Option<Self> {
        let item = |(item, html): &FetchedItem| match item {
            Item::Message(topic, message) => Some((topic.clone(), message.position, *html)),
            Item::Gap(..) => None,
        };
        Some(Self {
            query: query.clone(),
            topics: found.topics.clone(),
            items: found.items.iter().map(item).collect::<Option<_>>()?,
            more: found.more,
            cursor: found.cursor.clone(),
            encoded: Arc::clone(encoded),
        })
    }

    fn matches(&self, query: &ReadQuery, found: &FetchResult) -> bool {
        let same = |(kept, (item, html)): (&(TopicName, Position, Html), &FetchedItem)| match item {
            Item::Message(topic, message) => {
                (&kept.0, kept.1, kept.2) == (topic, message.position, *html)
            }
            Item::Gap(..) => false,
        };
        self.cursor == found.cursor
            && self.more == found.more
            && self.items.len() == found.items.len()
            && self.items.iter().zip(&found.items).all(same)
            && self.topics == found.topics
            && self.query == *query
    }
}

#[cfg(test)]
mod tests;
