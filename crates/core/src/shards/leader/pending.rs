//! What the durable drafts that are queued or in flight add up to.

use super::waiting::Counts;
use super::work::Work;
use crate::message::Draft;
use crate::name::TopicName;
use crate::state::value_cost;

#[derive(Debug, Default)]
pub(super) struct Pending {
    /// The number of drafts of each topic.
    pub(super) topics: Counts,
    /// Those of them that are probes, and so have not been charged for their topic.
    probes: Counts,
    /// The total of their `Draft::cost`.
    pub(super) bytes: u64,
    /// The cost of the values that they set.
    pub(super) value_bytes: u64,
}

impl Pending {
    pub(super) fn add<T>(&mut self, Work { draft, probe, .. }: &Work<T>) {
        self.topics.add(&draft.topic);
        self.bytes += draft.cost();
        if probe.is_some() {
            self.probes.add(&draft.topic);
        } else {
            self.value_bytes += value_bytes(draft);
        }
    }

    /// Takes a draft out. One that was queued before its shard was ready has never been added.
    pub(super) fn remove<T>(&mut self, Work { draft, probe, .. }: &Work<T>) {
        self.topics.remove(&draft.topic);
        self.bytes = self.bytes.saturating_sub(draft.cost());
        if probe.is_some() {
            self.probes.remove(&draft.topic);
        } else {
            self.value_bytes = self.value_bytes.saturating_sub(value_bytes(draft));
        }
    }

    /// Returns the number of a topic's drafts that may be stored.
    pub(super) fn storable(&self, topic: &TopicName) -> u64 {
        self.topics.of(topic).saturating_sub(self.probes.of(topic)) as u64
    }

    pub(super) fn clear(&mut self) {
        self.probes.clear();
        self.topics.clear();
        (self.bytes, self.value_bytes) = (0, 0);
    }
}

fn value_bytes(draft: &Draft) -> u64 {
    let name = draft.content.meta.set();
    name.map_or(0, |name| value_cost(name, &draft.content))
}
