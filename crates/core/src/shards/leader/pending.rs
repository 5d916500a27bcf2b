//! What the durable drafts that are queued or in flight add up to.

use super::waiting::Counts;
use crate::message::Draft;
use crate::state::value_cost;

#[derive(Debug, Default)]
pub(super) struct Pending {
    /// The number of drafts of each topic.
    pub(super) topics: Counts,
    /// The cost of the values that they set.
    pub(super) value_bytes: u64,
}

impl Pending {
    pub(super) fn add(&mut self, draft: &Draft) {
        self.topics.add(&draft.topic);
        self.value_bytes += value_bytes(draft);
    }

    /// Takes a draft out. One that was queued before its shard was ready has never been added.
    pub(super) fn remove(&mut self, draft: &Draft) {
        self.topics.remove(&draft.topic);
        self.value_bytes = self.value_bytes.saturating_sub(value_bytes(draft));
    }

    pub(super) fn clear(&mut self) {
        self.topics.clear();
        self.value_bytes = 0;
    }
}

fn value_bytes(draft: &Draft) -> u64 {
    let name = draft.content.meta.set();
    name.map_or(0, |name| value_cost(name, &draft.content))
}
