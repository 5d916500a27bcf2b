//! The fast path for publishing and subscribing to active ephemeral topics.
//!
//! The publisher's task appends the message itself, because passing it through the shard and topic
//! actors costs several times as much as the append.

use std::collections::HashMap;
use std::sync::Weak;

use fanfare_core::gap::{Resumed, Since};
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Receipt;
use parking_lot::RwLock;

/// An active topic that accepts drafts without going through its actor.
pub(crate) trait DirectPublish: Send + Sync {
    /// Appends a draft. Returns `None` if the draft must go through the actors, which also produce
    /// any error.
    fn place(&self, draft: &Draft) -> Option<Receipt>;
    /// Returns where a subscriber starts, or `None` if it must ask the actors.
    fn resume_from(&self, topic: &TopicName, since: Since) -> Option<Resumed>;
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

    /// Returns where a subscriber of a topic starts, or `None` if it must ask the actors. The
    /// caller must have confirmed the leadership.
    pub(crate) fn resume_from(&self, name: &TopicName, since: Since) -> Option<Resumed> {
        let topic = self.0.read().get(name)?.upgrade()?;
        topic.resume_from(name, since)
    }
}
