//! Appends to the streams of a shard that is not paged, and gives them new epochs in a repair.

use std::sync::Arc;

use crate::history::Limits;
use crate::message::{Draft, Message};
use crate::position::Epoch;
use crate::shard::Shard;
use crate::shard::apply::{Applying, note_topic};

impl Shard {
    pub(in crate::shards::shard) fn append_in_memory(
        &mut self,
        draft: &Draft,
        wall_ms: u64,
        applying: &mut Applying,
    ) -> Option<Arc<Message>> {
        let now = self.header.running_ms;
        let topic = Arc::make_mut(self.topics.get_mut(&draft.topic)?);
        let rank = topic.rank();
        self.header.use_topic(topic);
        let limits = Limits::from(topic.cached_rules(&draft.topic, &self.header.rules));
        let (message, freed) = topic.place(applying.index, &draft.content, wall_ms, limits, now);
        self.bytes = (self.bytes + message.content.cost()).saturating_sub(freed);
        if topic.due_ms == 0 {
            topic.due_ms = topic.ages_out_at(limits).unwrap_or(0);
        }
        self.order.change(&draft.topic, rank, topic.rank());
        note_topic(&mut applying.digest, &draft.topic, topic);
        Some(message)
    }

    pub(in crate::shards::shard) fn repair_in_memory(&mut self, applying: &mut Applying) {
        for (name, topic) in &mut self.topics {
            self.header.counter = Epoch(self.header.counter.0.saturating_add(1));
            let topic = Arc::make_mut(topic);
            topic.set_continues(Some(topic.history.epoch()));
            topic.history.change_epoch(self.header.counter);
            note_topic(&mut applying.digest, name, topic);
        }
    }
}
