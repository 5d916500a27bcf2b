//! The bookmarks of one search, and their share of memory. Dropping any of them costs only time.

use std::collections::BTreeMap;

use super::bookmark::Bookmark;
use crate::name::TopicName;

/// With more than this for each topic, the reads of one visit would hold up their thread.
const MAX_TOPIC_BYTES: u64 = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Bookmarks {
    by_topic: BTreeMap<TopicName, Bookmark>,
    bytes: u64,
    pub(super) max_bytes: u64,
}

impl Bookmarks {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn clear(&mut self) {
        self.by_topic.clear();
        self.bytes = 0;
    }

    /// Returns the memory that the next bookmark may take, while the search has this many topics.
    pub(super) fn share(&self, topics: usize) -> u64 {
        let free = self.max_bytes.saturating_sub(self.bytes);
        (self.max_bytes / topics.max(1) as u64).min(free.min(MAX_TOPIC_BYTES))
    }

    /// Removes a topic's bookmark, or returns an empty one.
    pub(super) fn take(&mut self, name: &TopicName) -> Bookmark {
        let found = self.by_topic.remove(name);
        self.bytes -= found.as_ref().map_or(0, Bookmark::bytes);
        found.unwrap_or_default()
    }

    /// Keeps a bookmark that was taken, if there is room.
    pub(super) fn put(&mut self, name: TopicName, bookmark: Bookmark) {
        if !bookmark.is_empty() && self.bytes + bookmark.bytes() <= self.max_bytes {
            self.bytes += bookmark.bytes();
            self.by_topic.insert(name, bookmark);
        }
    }

    /// Like [`Bookmark::advance`], for a topic that may have no bookmark.
    pub(super) fn advance(&mut self, name: &TopicName, after: u64) -> Option<u64> {
        let bookmark = self.by_topic.get_mut(name)?;
        self.bytes -= bookmark.bytes();
        let next = bookmark.advance(after);
        self.bytes += bookmark.bytes();
        next
    }
}
