//! The state of a topic: how entries change its values, and how they are read (S1 to S3).
//!
//! A row has only their totals. The caller does the I/O: before an entry is applied, it loads what
//! [`Shard::missing_value`] names (docs/adr/027-values-beside-rows.md).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Shard;
use super::apply::Applying;
use super::block::Header;
use super::command::{Cause, ValueAt};
use super::residence::Residence;
use super::value_store::{NewValue, Stream, ValueKey, ValueSummary};
use crate::extent::ValueTotals;
use crate::injected::bug;
use crate::message::{Draft, Message};
use crate::name::{TopicName, ValueName};
use crate::position::{Epoch, Offset, Position};
use crate::state::{MAX_TOPIC_BYTES, StateRequest, value_cost};
use crate::topic::Topic;

/// Some values of a topic as of one entry. It does not borrow its shard, and must be finished with
/// the files of that moment.
#[derive(Clone, Debug)]
pub struct ValueReading {
    pub request: StateRequest,
    /// The stream under which the files have the topic's values.
    pub stream: Epoch,
    /// The totals of all the topic's values, selected or not.
    pub totals: ValueTotals,
    epoch: Epoch,
    changes: BTreeMap<ValueName, NewValue>,
}

impl ValueReading {
    /// Returns the values in name order. `filed` has those that the request selects in the files.
    pub fn finish(&self, mut filed: Vec<Arc<Message>>) -> Vec<Arc<Message>> {
        let is_changed = |name: &ValueName| self.changes.contains_key(name);
        filed.retain(|message| !message.content.meta.set().is_some_and(is_changed));
        let mut values = filed;
        values.extend(self.changes.values().flatten().cloned());
        // Both parts are sorted, so this only merges them.
        values.sort_by(|one, other| one.content.meta.set().cmp(&other.content.meta.set()));
        for message in &mut values {
            // A repair changes the epoch, but touches no value.
            if message.position.epoch != self.epoch {
                Arc::make_mut(message).position.epoch = self.epoch;
            }
        }
        values
    }
}

impl Shard {
    /// Returns the bytes that all values of the shard count against its limit.
    pub fn value_bytes(&self) -> u64 {
        self.paging().map_or(0, |paging| paging.value_bytes)
    }

    /// Starts to read the values of a topic that is loaded. Returns `None` if it has none.
    pub fn value_reading(&self, request: &StateRequest) -> Option<ValueReading> {
        let reading = self.stored_values(request);
        reading.filter(|reading| reading.totals.count > 0)
    }

    /// Like [`Self::value_reading`], but does not trust the totals of the row.
    pub fn stored_values(&self, request: &StateRequest) -> Option<ValueReading> {
        let topic = self.topics.get(&request.topic)?;
        let extent = topic.extent()?;
        Some(ValueReading {
            request: request.clone(),
            stream: extent.stream,
            totals: extent.values,
            epoch: topic.history().epoch(),
            changes: self.residence.values.selected(request, extent.stream),
        })
    }

    /// Returns the stream of a topic, unless it has no values at all or is not loaded.
    fn value_stream<'a>(&self, topic: &'a TopicName) -> Option<Stream<'a>> {
        let extent = self.topics.get(topic)?.extent()?;
        (extent.values.count > 0).then_some((topic, extent.stream))
    }

    /// Returns the key under which to look in the files of [`Self::written`], if the shard does not
    /// know a value yet. The topic must be loaded.
    pub fn missing_value(&self, topic: &TopicName, name: &ValueName) -> Option<ValueKey> {
        self.residence.written?;
        let stream = self.value_stream(topic)?;
        (!self.residence.values.knows(stream, name)).then(|| ValueKey::new(stream, name))
    }

    /// Takes what the files of [`Self::written`] have for a key.
    pub fn load_value(&mut self, key: ValueKey, value: Option<ValueSummary>) {
        self.residence.values.load(key, value);
    }

    /// Like [`Self::keep_loaded`], for values.
    pub fn keep_values_loaded<'a>(
        &mut self,
        values: impl Iterator<Item = (&'a TopicName, &'a ValueName)>,
    ) {
        if self.residence.written.is_some() {
            return;
        }
        for (topic, name) in values {
            if let Some(stream) = self.value_stream(topic) {
                self.load_value(ValueKey::new(stream, name), None);
            }
        }
    }

    /// Drops the values that are loaded and not changed, if there are more than `limit`.
    pub fn evict_values(&mut self, limit: u64) {
        self.residence.values.evict(limit);
    }

    /// Returns a value that is loaded, if there is one.
    pub(super) fn value(&self, topic: &TopicName, name: &ValueName) -> Option<ValueSummary> {
        self.residence.values.get(self.value_stream(topic)?, name)
    }

    /// Returns the bytes by which a draft would grow the values of its topic.
    pub(crate) fn value_growth(&self, draft: &Draft) -> u64 {
        draft.content.meta.set().map_or(0, |name| {
            let old = self.value(&draft.topic, name).map_or(0, |old| old.cost);
            value_cost(name, &draft.content).saturating_sub(old)
        })
    }

    /// Returns the cause for refusing a draft because of its `expect_value` (S2), or because its
    /// topic's values would exceed their limit. `epoch` is the topic's, and `used` its bytes of values.
    pub(super) fn value_conflict(&self, draft: &Draft, epoch: Epoch, used: u64) -> Option<Cause> {
        let name = draft.content.meta.action()?.name()?;
        // Injected bug: the expectation is ignored.
        if let Some(expected) = draft.options().expect_value.filter(|_| !bug("B51")) {
            let offset = self.value(&draft.topic, name).map(|value| value.offset);
            let actual = offset.map_or(Position::NONE, |offset| Position { epoch, offset });
            if actual != expected {
                return Some(Cause::Value(actual));
            }
        }
        if used + value_cost(name, &draft.content) <= MAX_TOPIC_BYTES {
            return None;
        }
        let growth = self.value_growth(draft);
        (growth > 0 && used + growth > MAX_TOPIC_BYTES).then_some(Cause::TopicValues)
    }

    /// Sets or removes a value, which must be loaded.
    pub(super) fn change_value(
        &mut self,
        topic: &TopicName,
        name: &ValueName,
        value: NewValue,
        applying: &mut Applying,
    ) {
        let row = self.topics.get_mut(topic);
        let extent = row.as_ref().and_then(|row| row.extent());
        let filled = extent.filter(|extent| extent.values.count > 0);
        let old = filled.and_then(|extent| self.residence.values.get((topic, extent.stream), name));
        let new = (value.as_deref()).map(|message| ValueSummary::of(name, message));
        // A replica whose files differ in this value then has another chain.
        applying.digest.text(name.as_str());
        for summary in [old, new] {
            applying
                .digest
                .number(summary.map_or(0, |value| value.offset.0));
            applying
                .digest
                .number(summary.map_or(0, |value| value.cost));
        }
        let Some(extent) = extent.filter(|_| old.or(new).is_some()) else {
            return;
        };
        let (stream, ValueTotals { count, bytes }) = (extent.stream, extent.values);
        let cost = |summary: Option<ValueSummary>| summary.map_or(0, |value| value.cost);
        let totals = ValueTotals {
            count: (count + u64::from(new.is_some())).saturating_sub(old.is_some().into()),
            bytes: (bytes + cost(new)).saturating_sub(cost(old)),
        };
        applying.digest.number(totals.count);
        applying.digest.number(totals.bytes);
        set_totals(
            &mut self.header,
            &mut self.residence,
            row,
            totals,
            applying.index,
        );
        let key = ValueKey::new((topic, stream), name);
        self.residence.values.change(key, value, applying.index);
    }

    /// Removes those of the values that are still at their offsets, and returns these offsets.
    pub(super) fn delete_values(
        &mut self,
        topic: &TopicName,
        values: &[ValueAt],
        applying: &mut Applying,
    ) -> Vec<Offset> {
        let mut removed = Vec::new();
        for ValueAt { name, offset } in values {
            if (self.value(topic, name)).is_some_and(|value| value.offset == *offset) {
                self.change_value(topic, name, None, applying);
                removed.push(*offset);
            }
        }
        removed
    }

    /// Gives up the values of a deleted topic. A merge drops them from the files.
    pub(super) fn drop_values(&mut self, name: &TopicName, topic: &Topic) {
        if let Some((extent, paging)) = topic.extent().zip(self.header.paging.as_mut()) {
            paging.value_bytes = paging.value_bytes.saturating_sub(extent.values.bytes);
            self.residence.values.remove_stream(name, extent.stream);
        }
    }

    /// Gives up the final values of a topic that is due to be forgotten, even if its row has to stay.
    /// The files need no removals, because a topic that has ended never gets another value.
    pub(super) fn expire_values(&mut self, name: &TopicName, applying: &mut Applying) {
        let Some((_, stream)) = self.value_stream(name) else {
            return;
        };
        let (row, none) = (self.topics.get_mut(name), ValueTotals::default());
        set_totals(
            &mut self.header,
            &mut self.residence,
            row,
            none,
            applying.index,
        );
        self.residence.values.remove_stream(name, stream);
        applying.digest.text("values expired");
        applying.effects.erased.push(name.clone());
    }

    /// Makes a topic's totals agree with the values that are left after an accepted loss of rows, and
    /// returns them. `reading` selects all values. This is no entry, so it is only for a shard's only
    /// replica.
    pub fn recount_values(
        &mut self,
        reading: &ValueReading,
        filed: &[Arc<Message>],
    ) -> ValueTotals {
        let (topic, stream) = (&reading.request.topic, reading.stream);
        let head = self.head(topic).unwrap_or_default().offset;
        // A flush of the last applied entry may be under way, and must not mark these changes as
        // written.
        let entry = self.header.applied.index + 1;
        let mut totals = ValueTotals::default();
        for message in reading.finish(filed.to_vec()) {
            let Some(name) = message.content.meta.set() else {
                continue;
            };
            if message.position.offset <= head {
                totals.count += 1;
                totals.bytes += value_cost(name, &message.content);
            } else {
                // The value's message is lost, and another message will get its offset.
                let key = ValueKey::new((topic, stream), name);
                self.residence.values.change(key, None, entry);
            }
        }
        if totals != reading.totals {
            let row = self.topics.get_mut(topic);
            set_totals(&mut self.header, &mut self.residence, row, totals, entry);
            self.residence.values.reload(topic, stream, filed);
        }
        totals
    }

    /// Ends a recount with the sum of all topics, because the bytes of lost rows are unknown.
    pub fn set_value_bytes(&mut self, bytes: u64) {
        if let Some(paging) = &mut self.header.paging {
            paging.value_bytes = bytes;
        }
    }
}

fn set_totals(
    header: &mut Header,
    residence: &mut Residence,
    topic: Option<&mut Arc<Topic>>,
    totals: ValueTotals,
    entry: u64,
) {
    let Some(topic) = topic.map(Arc::make_mut) else {
        return;
    };
    if let (Some(paged), Some(paging)) = (&mut topic.paged, &mut header.paging) {
        let old = std::mem::replace(&mut paged.extent.values, totals);
        paging.value_bytes = (paging.value_bytes + totals.bytes).saturating_sub(old.bytes);
    }
    residence.mark_changed(topic, entry);
}
