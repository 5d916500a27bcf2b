//! The rules `end_after` and `state`, which allow a message to end its topic or to change a value.

use std::time::Duration;

use super::{Class, EndAfter, PatternRules, RuleTable, StateRule};
use crate::name::TopicName;

impl PatternRules {
    /// Returns the silence after which a topic is abandoned, or `None` if topics cannot end.
    pub fn end_delay(&self) -> Option<Duration> {
        match self.end_after? {
            EndAfter::Off => None,
            EndAfter::Delay(delay) => Some(delay),
        }
    }

    /// Returns true if values can be set.
    pub fn has_state(&self) -> bool {
        self.state.unwrap_or_default() != StateRule::Off
    }

    /// Returns true if topics both have values and end.
    pub fn has_final_values(&self) -> bool {
        self.has_state() && self.end_delay().is_some()
    }
}

impl RuleTable {
    /// Returns the silence after which a durable topic is abandoned, or `None` if it cannot end.
    pub fn end_after(&self, topic: &TopicName) -> Option<Duration> {
        self.has_ends
            .then(|| self.action_rules(topic))??
            .end_delay()
    }

    /// Returns true if any pattern sets `end_after`.
    pub fn has_ends(&self) -> bool {
        self.has_ends
    }

    /// Returns the rule `state` of a durable topic.
    pub fn state(&self, topic: &TopicName) -> StateRule {
        let configured = self.action_rules(topic).and_then(|rules| rules.state);
        configured.unwrap_or_default()
    }

    /// Returns true if a durable topic has both rules, so that its values are forgotten after its end.
    pub fn has_final_values(&self, topic: &TopicName) -> bool {
        (self.action_rules(topic)).is_some_and(|rules| rules.has_final_values())
    }

    /// A pattern of ephemeral topics cannot set these rules, but it can inherit them.
    fn action_rules(&self, topic: &TopicName) -> Option<PatternRules> {
        let rules = self.rules_of(topic).filter(|_| !topic.is_system())?;
        (rules.rules.class != Some(Class::Ephemeral)).then_some(rules)
    }
}
