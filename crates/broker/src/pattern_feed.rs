//! Passes the messages of each applied entry to the pattern links that follow the shard.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fanfare_core::id::ShardId;
use fanfare_core::name::TopicPattern;
use fanfare_core::pattern_link::{Backlog, PatternIndex, ShardPlace};
use fanfare_core::shard::Effects;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A link with more unsent bytes than this skips, and its readers catch up by searching.
const MAX_UNSENT_BYTES: u64 = 8 << 20;

/// What one pattern link has yet to send.
#[derive(Default)]
pub(crate) struct Unsent {
    state: Mutex<State>,
    /// Notified when a shard becomes ready.
    pub(crate) news: Notify,
}

#[derive(Default)]
struct State {
    backlogs: BTreeMap<ShardId, Backlog>,
    /// The shards that may have something to send.
    ready: BTreeSet<ShardId>,
    bytes: u64,
}

impl State {
    fn edit<T>(&mut self, shard: ShardId, edit: impl FnOnce(&mut Backlog) -> T) -> T {
        let backlog = self.backlogs.entry(shard).or_default();
        self.bytes -= backlog.bytes();
        let result = edit(backlog);
        self.bytes += backlog.bytes();
        result
    }
}

impl Unsent {
    /// Uses a shard's backlog without waking the link.
    pub(crate) fn with<T>(&self, shard: ShardId, edit: impl FnOnce(&mut Backlog) -> T) -> T {
        self.state.lock().edit(shard, edit)
    }

    /// Changes a shard's backlog, and wakes the link. `add` also learns whether the link is full.
    pub(crate) fn add(&self, shard: ShardId, add: impl FnOnce(&mut Backlog, bool)) {
        let mut state = self.state.lock();
        let is_full = state.bytes > MAX_UNSENT_BYTES;
        state.edit(shard, |backlog| add(backlog, is_full));
        if state.ready.insert(shard) {
            self.news.notify_one();
        }
    }

    pub(crate) fn take_ready(&self) -> BTreeSet<ShardId> {
        std::mem::take(&mut self.state.lock().ready)
    }
}

/// The links that follow one replica. While its lock is free, their backlogs have whole entries.
#[derive(Default)]
pub(crate) struct PatternFeed(PatternIndex<Arc<Unsent>>);

impl PatternFeed {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn insert(&mut self, pattern: &TopicPattern, link: &Arc<Unsent>) {
        self.0.edit(pattern, |links| links.push(Arc::clone(link)));
    }

    pub(crate) fn remove(&mut self, pattern: &TopicPattern, link: &Arc<Unsent>) {
        (self.0).edit(pattern, |links| links.retain(|one| !Arc::ptr_eq(one, link)));
    }

    /// Records the effects of the entry at `head`. This is called under the shard's lock.
    pub(crate) fn note(&self, shard: ShardId, head: ShardPlace, effects: &Effects) {
        if self.is_empty() {
            return;
        } else if effects.repaired {
            return self.skip(shard, head);
        }
        for (topic, messages) in &effects.placed {
            self.0.visit(topic, |link| {
                link.add(shard, |backlog, is_full| match is_full {
                    true => backlog.skip(head),
                    false => backlog.push(head, topic, messages),
                });
            });
        }
        let deleted = effects.deleted.iter().map(|(topic, _)| topic);
        for topic in deleted.chain(&effects.erased) {
            (self.0).visit(topic, |link| {
                link.add(shard, |backlog, _| backlog.erase(head))
            });
        }
    }

    /// Makes all links continue at `head`, because the shard got there without applying entries.
    pub(crate) fn skip(&self, shard: ShardId, head: ShardPlace) {
        (self.0).visit_all(&mut |link| link.add(shard, |backlog, _| backlog.skip(head)));
    }
}
