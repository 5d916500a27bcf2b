//! Tells a shard's leader about each applied entry: which watched topics have changed, and which
//! epochs were reserved for ephemeral streams.
//!
//! A notification is only a flag. The new messages are also buffered, up to a limit, because a
//! topic may retain fewer messages than one entry appends.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use fanfare_core::id::Term;
use fanfare_core::message::Message;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::Epoch;
use fanfare_core::shard::{Effects, EpochBlock, Shard};
use parking_lot::Mutex;

/// A callback that wakes an actor. It only casts a message, so it never blocks.
pub(crate) type Wake = Box<dyn Fn() + Send + Sync>;

/// Wakes an actor, with at most one wake-up pending.
#[derive(Default)]
struct Notifier {
    notified: AtomicBool,
    /// Empty until there is an actor to wake.
    wake: OnceLock<Wake>,
}

impl Notifier {
    pub(crate) fn notify(&self) {
        if let Some(wake) = self.wake.get()
            && !self.notified.swap(true, Ordering::AcqRel)
        {
            wake();
        }
    }

    /// Clears the pending flag. Call this before checking for changes, never after.
    pub(crate) fn clear(&self) {
        self.notified.store(false, Ordering::Release);
    }
}

/// The maximum bytes buffered across all readers of one leadership. Beyond that, readers fall back
/// to what the shard retains.
const MAX_BUFFERED_BYTES: u64 = 16 << 20;

/// Buffers the messages appended to a topic since its actor last read them, or since listeners
/// started to wait for the topic to be created.
pub(crate) struct Reader {
    notifier: Notifier,
    buffered: Mutex<Buffer>,
    /// The bytes buffered by all readers.
    bytes: Arc<AtomicU64>,
}

/// Consecutive messages of the topic.
#[derive(Default)]
struct Buffer {
    messages: Vec<Arc<Message>>,
    bytes: u64,
    /// Set when the buffer has overflowed. Later messages are not buffered, because they would
    /// follow a gap or look like the start of the topic.
    overflowed: bool,
}

impl Reader {
    /// Sets the wake callback and calls it once, because messages may already have arrived.
    pub(crate) fn set_waker(&self, wake: Wake) {
        self.notifier.wake.set(wake).ok();
        self.notifier.notify();
    }

    /// Wakes the reading actor.
    pub(crate) fn wake(&self) {
        self.notifier.notify();
    }

    /// Takes the messages appended since the last call, or the last part of them. Under the shard's
    /// read lock, they end at the topic's head.
    pub(crate) fn take(&self) -> Vec<Arc<Message>> {
        self.notifier.clear();
        let Buffer {
            messages, bytes, ..
        } = std::mem::take(&mut *self.buffered.lock());
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        messages
    }

    /// Buffers new messages. Returns true if they are the first since the last `take`.
    fn place(&self, messages: &[Arc<Message>]) -> bool {
        let more: u64 = messages.iter().map(|one| one.content.cost()).sum();
        let mut buffered = self.buffered.lock();
        let is_first = buffered.messages.is_empty() && !buffered.overflowed;
        if buffered.overflowed {
            // These are read from the shard, along with those that overflowed.
        } else if self.bytes.fetch_add(more, Ordering::Relaxed) + more <= MAX_BUFFERED_BYTES {
            buffered.messages.extend_from_slice(messages);
            buffered.bytes += more;
        } else {
            self.bytes
                .fetch_sub(more + buffered.bytes, Ordering::Relaxed);
            *buffered = Buffer {
                overflowed: true,
                ..Buffer::default()
            };
        }
        is_first
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.take();
    }
}

/// The reader of a watched durable topic, which may not exist yet. `None` means that only the
/// shard's actor is notified, when the topic is created or deleted.
pub(crate) type Watcher = Option<Arc<Reader>>;

/// The watched topics of one leadership, and their unprocessed changes.
pub(crate) struct WatchedTopics {
    term: Term,
    notifier: Notifier,
    state: Mutex<State>,
    /// The bytes that readers have not taken yet.
    buffered: Arc<AtomicU64>,
}

#[derive(Default)]
struct State {
    watchers: HashMap<TopicName, Watcher>,
    changes: Changes,
    block: Option<EpochBlock>,
}

/// Changes that the shard's actor has not processed yet. The number of watchers bounds their size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    /// Watched topics that were created or deleted.
    pub(crate) changed: BTreeSet<TopicName>,
    /// Watched topics whose readers have new messages.
    pub(crate) appended: Vec<TopicName>,
    pub(crate) rules_changed: bool,
    pub(crate) repaired: bool,
}

impl WatchedTopics {
    /// Creates an empty set. `wake` wakes the shard's actor.
    pub(crate) fn new(term: Term, wake: Wake) -> Self {
        Self {
            term,
            notifier: Notifier {
                notified: AtomicBool::new(false),
                wake: OnceLock::from(wake),
            },
            state: Mutex::default(),
            buffered: Arc::default(),
        }
    }

    /// Creates a reader that has no wake callback yet.
    pub(crate) fn reader(&self) -> Arc<Reader> {
        Arc::new(Reader {
            notifier: Notifier::default(),
            buffered: Mutex::default(),
            bytes: Arc::clone(&self.buffered),
        })
    }

    /// Adds a watcher. Read the topic's state after this call, or changes in between are missed.
    pub(crate) fn watch(&self, topic: TopicName, watcher: Watcher) {
        self.state.lock().watchers.insert(topic, watcher);
    }

    pub(crate) fn has(&self, topic: &TopicName) -> bool {
        self.state.lock().watchers.contains_key(topic)
    }

    /// Returns the watched topics that match a pattern, in name order.
    pub(crate) fn matching(&self, pattern: &TopicPattern) -> BTreeSet<TopicName> {
        let state = self.state.lock();
        state
            .watchers
            .keys()
            .filter(|topic| pattern.matches(topic))
            .cloned()
            .collect()
    }

    /// Calls [`Shard::keep_loaded`] for all watched topics.
    pub(crate) fn keep_loaded(&self, shard: &mut Shard) {
        shard.keep_loaded(self.state.lock().watchers.keys());
    }

    pub(crate) fn unwatch(&self, topic: &TopicName) {
        self.state.lock().watchers.remove(topic);
    }

    /// Records the effects of an entry. This is called under the shard's lock, in log order.
    pub(crate) fn note(&self, term: Term, effects: &Effects) {
        if effects.is_empty() {
            return;
        }
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if effects.block_ended {
            state.block = None;
        }
        if effects.reserved.is_some() && term == self.term {
            state.block = effects.reserved;
        }
        let made = effects.created.iter();
        for topic in made.chain(effects.deleted.iter().map(|(topic, _)| topic)) {
            if let Some(watcher) = state.watchers.get(topic) {
                state.changes.changed.insert(topic.clone());
                if let Some(reader) = watcher {
                    reader.notifier.notify();
                }
            }
        }
        for topic in &effects.erased {
            if let Some(Some(reader)) = state.watchers.get(topic) {
                reader.notifier.notify();
            }
        }
        for (topic, messages) in &effects.placed {
            if let Some(Some(reader)) = state.watchers.get(topic)
                && reader.place(messages)
            {
                state.changes.appended.push(topic.clone());
            }
        }
        state.changes.rules_changed |= effects.rules_changed;
        state.changes.repaired |= effects.repaired;
        if effects.repaired {
            let readers = state.watchers.values().flatten();
            readers.for_each(|reader| reader.notifier.notify());
        }
        let wake = state.changes != Changes::default();
        drop(guard);
        if wake {
            self.notifier.notify();
        }
    }

    /// Takes the changes since the last call.
    pub(crate) fn take(&self) -> Changes {
        self.notifier.clear();
        std::mem::take(&mut self.state.lock().changes)
    }

    /// Returns an epoch for a new stream, or `None` if a block must be reserved first. Call this
    /// under the shard's read lock, so that no deletion can be applied without being seen here.
    pub(crate) fn next_epoch(&self) -> Option<Epoch> {
        let mut state = self.state.lock();
        let EpochBlock { first, last } = state.block.take()?;
        if first < last {
            state.block = Some(EpochBlock {
                first: Epoch(first.0 + 1),
                last,
            });
        }
        Some(first)
    }
}

#[cfg(test)]
mod tests;
