//! Passes the messages of each applied entry to the pattern links that follow the shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::id::ShardId;
use fanfare_core::pattern_feed::{LinkId, PatternFeed};
use fanfare_core::pattern_link::ShardPlace;
use fanfare_core::shard::Effects;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A link's part of the node's feed.
#[derive(Clone)]
pub(crate) struct LinkHandle {
    pub(crate) id: LinkId,
    pub(crate) feed: Arc<Mutex<PatternFeed>>,
    /// Notified when the link has something to send.
    pub(crate) news: Arc<Notify>,
}

/// The links that follow one replica. A link that has yet to notice the end of a replica must not get
/// the entries of its successor, so the shard's number is not enough.
#[derive(Default)]
pub(crate) struct PatternFollowers(BTreeMap<LinkId, LinkHandle>);

impl PatternFollowers {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn insert(&mut self, link: &LinkHandle) {
        self.0.insert(link.id, link.clone());
    }

    pub(crate) fn remove(&mut self, link: LinkId) {
        self.0.remove(&link);
    }

    /// Records the effects of the entry at `head`. This is called under the shard's lock.
    pub(crate) fn note(&self, shard: ShardId, head: ShardPlace, effects: &Effects) {
        // All links of a node share one feed.
        let Some(any) = self.0.values().next() else {
            return;
        };
        let follows = |link: LinkId| self.0.contains_key(&link);
        let changed = any.feed.lock().note(shard, head, effects, follows);
        for link in changed.iter().filter_map(|link| self.0.get(link)) {
            link.news.notify_one();
        }
    }

    /// Makes all links continue at `head`, because the shard got there without applying entries.
    pub(crate) fn skip(&self, shard: ShardId, head: ShardPlace) {
        for link in self.0.values() {
            link.feed.lock().skip(link.id, shard, head);
            link.news.notify_one();
        }
    }
}
