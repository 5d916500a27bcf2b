//! A change of rules that an operator proposes, and its impact on existing topics.

use crate::name::{TopicName, TopicPattern};
use crate::rule::{PatternRules, RuleLayer};

/// A proposed change of rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleChange {
    /// Sets the rules of a pattern, or removes them if `None`.
    Pattern(TopicPattern, Option<PatternRules>),
    /// Sets a topic's own rules, like a shard's command `SetOwn`.
    Own {
        topic: TopicName,
        own: RuleLayer,
        whole: bool,
    },
}

impl RuleChange {
    /// Returns true if the change may affect the topic.
    pub fn concerns(&self, topic: &TopicName) -> bool {
        match self {
            Self::Pattern(pattern, _) => pattern.matches(topic),
            Self::Own { topic: own, .. } => own == topic,
        }
    }

    /// Returns the topic that the change affects, if it can only be one.
    pub fn topic(&self) -> Option<TopicName> {
        match self {
            Self::Pattern(pattern, _) => pattern.topic(),
            Self::Own { topic, .. } => Some(topic.clone()),
        }
    }
}

/// The impact of a rule change on existing topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RuleImpact {
    /// The number of topics to which the change applies.
    pub topics: u64,
    /// The number of matching topics that keep their own rules or those of a more specific pattern.
    pub others: u64,
    /// The number of topics that lose messages, and the number of messages lost.
    pub losing: u64,
    pub messages: u64,
}

impl RuleImpact {
    /// Returns the impact on one topic. `holds` is true if the change determines its rules.
    pub fn of_topic(holds: bool, messages: u64) -> Self {
        Self {
            topics: u64::from(holds),
            others: u64::from(!holds),
            losing: u64::from(messages > 0),
            messages,
        }
    }
}

impl std::ops::AddAssign for RuleImpact {
    fn add_assign(&mut self, more: Self) {
        self.topics += more.topics;
        self.others += more.others;
        self.losing += more.losing;
        self.messages += more.messages;
    }
}
