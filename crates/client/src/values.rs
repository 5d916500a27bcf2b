//! A copy of a topic's values, to which the later messages of the topic are applied (S1).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use fanfare_protocol::json::ReceivedMessage;
use fanfare_types::message::EventName;
use fanfare_types::name::{TopicName, ValueName};
use fanfare_types::position::Position;

use crate::item::Delivery;
use crate::topic_state::TopicState;

/// The message that is the value of each name. It can be indexed with a `&str`.
pub type Values = BTreeMap<ValueName, Delivery>;

/// The values of a topic as of `position`.
#[derive(Debug, Default)]
pub(crate) struct ValueMap {
    /// It is copied only if the application still holds it at the next change.
    pub(crate) values: Arc<Values>,
    pub(crate) position: Position,
    /// An erasure announces thousands of deletions, so each must find its name quickly.
    names: HashMap<Position, ValueName>,
}

impl ValueMap {
    pub(crate) fn new(topic: &TopicName, state: TopicState) -> Self {
        let mut map = Self::default();
        for message in state.values {
            let topic = topic.clone();
            map.apply(Delivery::new(
                ReceivedMessage { topic, message },
                state.head,
            ));
        }
        map.position = state.head;
        map
    }

    /// Applies the next message of the topic, and returns whether a value has changed.
    pub(crate) fn apply(&mut self, message: Delivery) -> bool {
        self.position = message.position;
        if let Some(name) = message.set().cloned() {
            self.remove(&name);
            self.names.insert(message.position, name.clone());
            Arc::make_mut(&mut self.values).insert(name, message);
            return true;
        }
        let deleted = deleted_position(&message).and_then(|position| self.names.get(&position));
        let removed = deleted.or(message.unset()).cloned();
        removed.is_some_and(|name| self.remove(&name))
    }

    fn remove(&mut self, name: &ValueName) -> bool {
        let Some(old) = self.values.get(name) else {
            return false;
        };
        self.names.remove(&old.position);
        Arc::make_mut(&mut self.values).remove(name);
        true
    }
}

/// Returns the position of the message whose deletion this one announces.
fn deleted_position(message: &Delivery) -> Option<Position> {
    if message.event() != Some(EventName::DELETED) {
        return None;
    }
    let data: serde_json::Value = message.json().ok()?;
    data["position"].as_str()?.parse().ok()
}

#[cfg(test)]
mod tests;
