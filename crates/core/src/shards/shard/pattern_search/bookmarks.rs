//! The bookmarks of one search, within a memory limit. Dropping a bookmark only causes another read.

use std::collections::BTreeMap;

use super::bookmark::Bookmark;
use crate::name::TopicName;

/// The maximum memory for the messages that are read ahead in one topic. Topics are read in batches,
/// and a higher limit would let one batch block the thread for too long.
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

    /// Returns the memory that one bookmark may take: an equal part of the search's limit among
    /// `topics` topics, but no more than the free memory or [`MAX_TOPIC_BYTES`].
    pub(super) fn share(&self, topics: usize) -> u64 {
        let free = self.max_bytes.saturating_sub(self.bytes);
        (self.max_bytes / topics.max(1) as u64).min(free.min(MAX_TOPIC_BYTES))
    }

    /// Removes and returns a topic's bookmark. Returns an empty bookmark if the topic has none.
    pub(super) fn take(&mut self, name: &TopicName) -> Bookmark {
        let found = self.by_topic.remove(name);
        self.bytes -= found.as_ref().map_or(0, Bookmark::bytes);
        found.unwrap_or_default()
    }

    /// Puts back a bookmark from [`Self::take`], unless it is empty or would exceed the memory limit.
    pub(super) fn put(&mut self, name: TopicName, bookmark: Bookmark) {
        if !bookmark.is_empty() && self.bytes + bookmark.bytes() <= self.max_bytes {
            self.bytes += bookmark.bytes();
            self.by_topic.insert(name, bookmark);
        }
    }

    /// Drops the messages up to the entry `after` from a topic's bookmark. Returns the entry of the next
    /// message, or `None` if that is unknown or the topic has no bookmark.
    pub(super) fn advance(&mut self, name: &TopicName, after: u64) -> Option<u64> {
        let bookmark = self.by_topic.get_mut(name)?;
        self.bytes -= bookmark.bytes();
        let next = bookmark.advance(after);
        self.bytes += bookmark.bytes();
        next
    }
}
