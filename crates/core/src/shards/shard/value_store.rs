//! The values that a replica has in memory: the changed ones, and the size of those that entries are
//! about to change. Like the rows in memory, none of this is replicated.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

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

/// A key that is ordered by its hash first. A search then reads no names but those of its result, and
/// unlike in a hash table, names that were chosen to collide cannot make it linear.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Hashed(u64, ValueKey);

impl From<ValueKey> for Hashed {
    fn from(key: ValueKey) -> Self {
        let name = key.name.as_str().as_bytes();
        Self(xxh3_64_with_seed(name, key.topic.hash64()), key)
    }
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
    fn bytes(&self) -> u64 {
        CHANGE_BYTES + (self.value.as_ref()).map_or(0, |message| message.content.cost())
    }
}

/// A value that needs no file.
#[derive(Debug, Default)]
struct Known {
    /// `None` is no value.
    summary: Option<ValueSummary>,
    /// The entry of its change, while the files lack that.
    changed_at: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct ValueStore {
    /// They are not part of the row, because a forgotten topic's removals must still be written. Its
    /// stream may continue, and the older values in the files would then return.
    changes: BTreeMap<(TopicName, Epoch), BTreeMap<ValueName, Change>>,
    /// The number and the memory of the changes.
    count: u64,
    bytes: u64,
    /// All changed values, and those that were loaded from the files.
    known: BTreeMap<Hashed, Known>,
}

impl ValueStore {
    pub(super) fn changed_bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the key, unless [`Self::get`] needs no file for it.
    pub(super) fn missing(&self, key: ValueKey) -> Option<ValueKey> {
        let key = Hashed::from(key);
        (!self.known.contains_key(&key)).then_some(key.1)
    }

    pub(super) fn get(&self, key: ValueKey) -> Option<ValueSummary> {
        self.known.get(&key.into())?.summary
    }

    /// Takes what the files have. A change overrides it.
    pub(super) fn load(&mut self, key: ValueKey, value: Option<ValueSummary>) {
        let known = self.known.entry(key.into()).or_default();
        if known.changed_at.is_none() {
            known.summary = value;
        }
    }

    /// Replaces what was loaded of a stream by what the files have now, which is sorted by name.
    pub(super) fn reload(&mut self, topic: &TopicName, stream: Epoch, filed: &[Arc<Message>]) {
        for (Hashed(_, key), known) in &mut self.known {
            if known.changed_at.is_none() && key.topic == *topic && key.stream == stream {
                let at = filed.binary_search_by(|one| one.content.meta.set().cmp(&Some(&key.name)));
                known.summary = at.ok().map(|at| ValueSummary::of(&key.name, &filed[at]));
            }
        }
    }

    /// Drops what was loaded, if that is more than `limit` values.
    pub(super) fn evict(&mut self, limit: u64) {
        if self.known.len() as u64 - self.count > limit {
            // Building a map from sorted items is faster than removing most of them.
            let known = std::mem::take(&mut self.known).into_iter();
            let changed = known.filter(|(_, known)| known.changed_at.is_some());
            self.known = changed.collect();
        }
    }

    pub(super) fn change(&mut self, key: ValueKey, value: NewValue, entry: u64) {
        let known = Known {
            summary: (value.as_deref()).map(|message| ValueSummary::of(&key.name, message)),
            changed_at: Some(entry),
        };
        self.known.insert(key.clone().into(), known);
        let change = Change { entry, value };
        self.bytes += change.bytes();
        let changes = self.changes.entry((key.topic, key.stream)).or_default();
        let old = changes.insert(key.name, change);
        self.count += u64::from(old.is_none());
        self.bytes -= old.as_ref().map_or(0, Change::bytes);
    }

    /// Drops the changes of a stream that can never continue.
    pub(super) fn remove_stream(&mut self, topic: &TopicName, stream: Epoch) {
        let changes = self.changes.remove(&(topic.clone(), stream));
        for (name, change) in changes.into_iter().flatten() {
            self.count -= 1;
            self.bytes -= change.bytes();
            let topic = topic.clone();
            let key = ValueKey {
                topic,
                stream,
                name,
            };
            self.known.remove(&key.into());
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
        self.changes.retain(|_, changes| {
            for (_, change) in changes.extract_if(.., |_, change| change.entry <= through) {
                self.count -= 1;
                self.bytes -= change.bytes();
            }
            !changes.is_empty()
        });
        for known in self.known.values_mut() {
            known.changed_at.take_if(|at| *at <= through);
        }
    }
}
