//! A change of rules that an operator proposes, and its impact on existing topics.

mod effects;

use crate::name::{TopicName, TopicPattern};
use crate::rule::{PatternRules, RuleLayer};
pub use effects::{RuleEffect, RuleEffects};

/// The number of a shard's topics for which a preview reads files, once it has found a loss. The
/// loss of the others is estimated from them.
pub const SAMPLED_TOPICS: u64 = 2_000;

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

/// All that a change of rules does to existing topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RuleReport {
    pub impact: RuleImpact,
    pub effects: RuleEffects,
}

impl RuleReport {
    /// Returns true if restoring the old rules would undo the change.
    pub fn is_harmless(&self) -> bool {
        self.impact.messages == 0 && self.effects.is_empty()
    }
}

impl From<RuleImpact> for RuleReport {
    fn from(impact: RuleImpact) -> Self {
        Self {
            impact,
            effects: RuleEffects::default(),
        }
    }
}

impl std::ops::AddAssign for RuleReport {
    fn add_assign(&mut self, more: Self) {
        self.impact += more.impact;
        self.effects += more.effects;
    }
}

/// The conditions under which the rules of a pattern are set or deleted. By default there are none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuleOptions {
    /// If true, the result is the same, but nothing changes.
    pub dry_run: bool,
    /// If false, the change fails with `expectation_failed` unless it is known to drop nothing, and to
    /// have no [`RuleEffect`].
    pub may_drop: bool,
}

impl Default for RuleOptions {
    fn default() -> Self {
        Self {
            dry_run: false,
            may_drop: true,
        }
    }
}

impl RuleOptions {
    /// Only reports what the change would do.
    #[must_use]
    pub fn dry_run(mut self) -> Self {
        self.dry_run = true;
        self
    }

    /// Sets whether the change may drop stored messages, or have other permanent effects.
    #[must_use]
    pub fn may_drop(mut self, may_drop: bool) -> Self {
        self.may_drop = may_drop;
        self
    }
}

/// The stored messages that a change of rules drops.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dropped {
    #[default]
    Nothing,
    Messages(u64),
    /// A shard did not report its loss in time.
    Uncountable,
}

impl From<Option<u64>> for Dropped {
    /// Converts a number of messages, which is `None` if they could not be counted.
    fn from(messages: Option<u64>) -> Self {
        match messages {
            Some(0) => Self::Nothing,
            Some(messages) => Self::Messages(messages),
            None => Self::Uncountable,
        }
    }
}
