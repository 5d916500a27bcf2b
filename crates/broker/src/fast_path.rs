//! The fast path for publishing to active ephemeral topics.
//!
//! The publisher's task appends the message itself, because passing it through the shard and topic
//! actors costs several times as much as the append.

use std::collections::HashMap;
use std::sync::Weak;

use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Receipt;
use parking_lot::RwLock;

/// An active topic that accepts drafts without going through its actor.
pub(crate) trait DirectPublish: Send + Sync {
    /// Appends a draft. Returns `None` if the draft must go through the actors, which also produce
    /// any error.
    fn place(&self, draft: &Draft) -> Option<Receipt>;
}

/// The active ephemeral topics of one leadership.
#[derive(Default)]
pub(crate) struct EphemeralFastPath(RwLock<HashMap<TopicName, Weak<dyn DirectPublish>>>);

impl EphemeralFastPath {
    pub(crate) fn open(&self, topic: TopicName, place: Weak<dyn DirectPublish>) {
        self.0.write().insert(topic, place);
    }

    pub(crate) fn close(&self, topic: &TopicName) {
        self.0.write().remove(topic);
    }

    pub(crate) fn close_all(&self) {
        self.0.write().clear();
    }

    /// Appends a draft to its topic. Returns `None` if the draft must go through the actors.
    pub(crate) fn place(&self, draft: &Draft) -> Option<Receipt> {
        let topic = self.0.read().get(&draft.topic)?.upgrade()?;
        topic.place(draft)
    }
}
