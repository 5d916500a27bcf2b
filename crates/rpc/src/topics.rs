//! Commands and results for administering the topics of one shard, in core types.

use std::ops::Deref;
use std::time::Duration;

use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::{Epoch, Position};
use fanfare_core::rule::{Class, RuleLayer, Rules};

/// An administrative command for a shard's topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicCommand {
    /// Creates a topic. Fails with `topic_exists` if it already exists with different rules.
    Create {
        name: TopicName,
        rules: RuleLayer,
    },
    /// Deletes a topic. If `epoch` is given, the topic must be in that epoch.
    Delete {
        name: TopicName,
        epoch: Option<Epoch>,
    },
    /// Changes a topic's own rules. With `whole`, replaces all of them, and otherwise only those
    /// that are set in `rules`.
    SetOwn {
        name: TopicName,
        rules: RuleLayer,
        whole: bool,
    },
    Get {
        name: TopicName,
    },
    /// Lists up to `limit` topics after `after`, sorted by name.
    List {
        pattern: Option<TopicPattern>,
        after: Option<TopicName>,
        limit: u32,
    },
}

/// A topic with all its details.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicRow {
    pub info: TopicInfo,
    /// The running time without a publish after which the topic is forgotten, provided that it
    /// retains nothing. `None` means never.
    pub forget_after: Option<Duration>,
    /// The topic's own rules, which override patterns.
    pub own: RuleLayer,
    /// The time since the last message, if the topic was forgotten.
    pub forgotten: Option<Duration>,
}

impl TopicRow {
    /// Returns the number of retained messages.
    pub fn retained(&self) -> u64 {
        let next = self.info.head.offset.next().0;
        next.saturating_sub(self.info.start.offset.0)
    }
}

impl Deref for TopicRow {
    type Target = TopicInfo;

    fn deref(&self) -> &TopicInfo {
        &self.info
    }
}

impl From<TopicInfo> for TopicRow {
    fn from(info: TopicInfo) -> Self {
        Self {
            info,
            forget_after: None,
            own: RuleLayer::default(),
            forgotten: None,
        }
    }
}

/// The state of a topic in its shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    pub name: TopicName,
    pub class: Class,
    pub epoch: Epoch,
    /// The lowest retained slot, or the one after `head` if nothing is retained.
    pub start: Position,
    pub head: Position,
    /// The number of bytes retained.
    pub bytes: u64,
    pub rules: Rules,
}
