//! Ends and values. A shard needs files to keep them, so they are derived from the placed messages.

use fanfare_core::end::EndReason;
use fanfare_core::message::{Action, Message};
use fanfare_core::name::ValueName;
use fanfare_core::state::{State, StateRequest};
use fanfare_core::testing::{end_after, ending, shared_state, value_name};

use super::*;

#[derive(Default)]
pub(super) struct Actions {
    ends: BTreeMap<TopicName, EndReason>,
    values: BTreeMap<(TopicName, ValueName), Arc<Message>>,
    /// The number of requests for a state.
    reads: usize,
}

impl Actions {
    pub(super) fn apply(&mut self, topic: &TopicName, message: &Arc<Message>) {
        match message.content.meta.action() {
            Some(Action::End(end)) => {
                self.ends.insert(topic.clone(), *end);
            }
            Some(Action::Set(name)) => {
                let key = (topic.clone(), name.clone());
                self.values.insert(key, Arc::clone(message));
            }
            Some(Action::Unset(name)) => {
                self.values.remove(&(topic.clone(), name.clone()));
            }
            None => {}
        }
    }

    pub(super) fn delete(&mut self, topic: &TopicName) {
        self.ends.remove(topic);
        self.values.retain(|(other, _), _| other != topic);
    }

    pub(super) fn end(&self, topic: &TopicName) -> Option<EndReason> {
        self.ends.get(topic).copied()
    }
}

impl Inner {
    pub(super) fn state(
        &mut self,
        node: NodeId,
        shard: ShardId,
        request: &StateRequest,
    ) -> Result<State, ReadError> {
        self.actions.reads += 1;
        let head = ResumeRequest {
            topic: request.topic.clone(),
            since: Since::Latest,
            poll: true,
            min_position: request.min_position,
        };
        let resumed = self.resume(node, shard, &head)?;
        let values = self.actions.values.iter();
        let values = values
            .filter(|((topic, name), _)| *topic == request.topic && request.selects(name))
            .map(|(_, message)| Arc::clone(message));
        Ok(State {
            resumed,
            values: values.collect(),
        })
    }
}

impl FakeCluster {
    /// Replaces all rules, so that the topics `run.>` can end, and `board.>` can have values.
    pub fn allow_actions(&self) {
        let mut table = RuleTable::default();
        assert!(table.put("run.>".parse().unwrap(), end_after(30)));
        assert!(table.put("board.>".parse().unwrap(), shared_state()));
        self.replace_rules(table);
    }

    /// Places the last message of a topic, and returns its position.
    pub fn end(&self, topic: &str, end: EndReason, payload: &str) -> Position {
        self.publish_drafts(vec![ending(end, draft(topic, "text/plain", payload))])
    }

    /// Places a value, and returns its position.
    pub fn set_value(&self, topic: &str, name: &str, payload: &str) -> Position {
        let mut draft = draft(topic, "text/plain", payload);
        draft.set_options(Action::Set(value_name(name)).into());
        self.publish_drafts(vec![draft])
    }

    /// Returns the number of requests for a state.
    pub fn state_reads(&self) -> usize {
        self.with(|inner| inner.actions.reads)
    }
}
