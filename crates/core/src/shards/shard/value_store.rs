//! The values that a replica has in memory: the changed ones, and the size of those that entries are
//! about to change. Like the rows in memory, none of this is replicated.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::injected::bug;
use crate::message::Message;
use crate::name::{TopicName, ValueName};
use crate::position::{Epoch, Offset};
use crate::state::{StateRequest, value_cost};

/// The memory that a change needs besides its message.
const CHANGE_BYTES: u64 = 256;

/// Identifies a value in the files, which have their values in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValueKey {
    pub topic: TopicName,
    /// The value of [`Extent::stream`](crate::extent::Extent::stream).
    pub stream: Epoch,
    pub name: ValueName,
}

/// What applying an entry has to know of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueSummary {
    pub offset: Offset,
    /// Its [`value_cost`].
    pub cost: u64,
}

impl ValueSummary {
    pub fn of(name: &ValueName, message: &Message) -> Self {
        Self {
            offset: message.position.offset,
            cost: value_cost(name, &message.content),
        }
    }
}

/// A new value, or `None` for a removal.
pub type NewValue = Option<Arc<Message>>;

/// A change that the files lack.
#[derive(Debug)]
struct Change {
    entry: u64,
    value: NewValue,
}

impl Change {
    fn summary(&self, name: &ValueName) -> Option<ValueSummary> {
        (self.value.as_deref()).map(|message| ValueSummary::of(name, message))
    }

    fn bytes(&self) -> u64 {
        CHANGE_BYTES + (self.value.as_ref()).map_or(0, |message| message.content.cost())
    }
}

#[derive(Debug, Default)]
pub(super) struct ValueStore {
    /// They are not part of the row, because a forgotten topic's removals must still be written. Its
    /// stream may continue, and the older values in the files would then return.
    changes: BTreeMap<(TopicName, Epoch), BTreeMap<ValueName, Change>>,
    /// The memory of the changes.
    bytes: u64,
    /// What the files have, where `None` is no value. A change overrides it.
    loaded: BTreeMap<ValueKey, Option<ValueSummary>>,
}

impl ValueStore {
    pub(super) fn changed_bytes(&self) -> u64 {
        self.bytes
    }

    fn change_of(&self, key: &ValueKey) -> Option<&Change> {
        let changes = self.changes.get(&(key.topic.clone(), key.stream))?;
        changes.get(&key.name)
    }

    /// Returns true if [`Self::get`] needs no file.
    pub(super) fn knows(&self, key: &ValueKey) -> bool {
        self.change_of(key).is_some() || self.loaded.contains_key(key)
    }

    pub(super) fn get(&self, key: &ValueKey) -> Option<ValueSummary> {
        match self.change_of(key) {
            Some(change) => change.summary(&key.name),
            None => self.loaded.get(key).copied().flatten(),
        }
    }

    pub(super) fn load(&mut self, key: ValueKey, value: Option<ValueSummary>) {
        self.loaded.insert(key, value);
    }

    /// Replaces what was loaded of a stream by what the files have now, which is sorted by name.
    pub(super) fn reload(&mut self, topic: &TopicName, stream: Epoch, filed: &[Arc<Message>]) {
        for (key, value) in &mut self.loaded {
            if key.topic == *topic && key.stream == stream {
                let at = filed.binary_search_by(|one| one.content.meta.set().cmp(&Some(&key.name)));
                *value = at.ok().map(|at| ValueSummary::of(&key.name, &filed[at]));
            }
        }
    }

    /// Drops what was loaded, if that is more than `limit` values.
    pub(super) fn evict(&mut self, limit: u64) {
        if self.loaded.len() as u64 > limit {
            self.loaded.clear();
        }
    }

    pub(super) fn change(&mut self, key: ValueKey, value: NewValue, entry: u64) {
        let change = Change { entry, value };
        self.bytes += change.bytes();
        let changes = self.changes.entry((key.topic, key.stream)).or_default();
        let old = changes.insert(key.name, change);
        self.bytes -= old.as_ref().map_or(0, Change::bytes);
    }

    /// Drops the changes of a stream that can never continue.
    pub(super) fn remove_stream(&mut self, topic: &TopicName, stream: Epoch) {
        if let Some(changes) = self.changes.remove(&(topic.clone(), stream)) {
            self.bytes -= changes.values().map(Change::bytes).sum::<u64>();
        }
    }

    /// Returns the changes to the values that a request selects.
    pub(super) fn selected(
        &self,
        request: &StateRequest,
        stream: Epoch,
    ) -> BTreeMap<ValueName, NewValue> {
        let changes = self.changes.get(&(request.topic.clone(), stream));
        let changes = changes.into_iter().flatten();
        let selected = changes.filter(|(name, _)| request.selects(name));
        (selected.map(|(name, change)| (name.clone(), change.value.clone()))).collect()
    }

    /// Returns all changes, in the order of their keys.
    pub(super) fn unwritten(&self) -> Vec<(ValueKey, NewValue)> {
        let mut all = Vec::new();
        for ((topic, stream), changes) in &self.changes {
            for (name, change) in changes {
                // Injected bug: a removal is not written, so the value in an older file returns.
                if change.value.is_none() && bug("B48") {
                    continue;
                }
                let (topic, stream, name) = (topic.clone(), *stream, name.clone());
                all.push((
                    ValueKey {
                        topic,
                        stream,
                        name,
                    },
                    change.value.clone(),
                ));
            }
        }
        all
    }

    /// Records that the files have the changes of the entries up to `through`. Those values stay
    /// loaded, because the next entry may already have been prepared.
    pub(super) fn written(&mut self, through: u64) {
        for ((topic, stream), changes) in &mut self.changes {
            changes.retain(|name, change| {
                if change.entry > through {
                    return true;
                }
                self.bytes -= change.bytes();
                let summary = change.summary(name);
                let (topic, stream, name) = (topic.clone(), *stream, name.clone());
                self.loaded.insert(
                    ValueKey {
                        topic,
                        stream,
                        name,
                    },
                    summary,
                );
                false
            });
        }
        self.changes.retain(|_, changes| !changes.is_empty());
    }
}
