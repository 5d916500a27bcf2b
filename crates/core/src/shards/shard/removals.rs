//! The topics that a replica has recently trimmed, deleted or forgotten.
//!
//! A wildcard replay reports a gap for messages that were removed after the replay began, but a row
//! does not say when its messages were removed. This record is not replicated.

use std::collections::VecDeque;

use super::Command;
use crate::name::{TopicName, TopicPattern};

/// The number of removals that a replica remembers. If more removals happen during a wildcard
/// replay, the reader may get a needless gap.
const MAX_REMOVALS: usize = 1_024;

#[derive(Debug)]
struct Removal {
    entry: u64,
    topic: TopicName,
    /// The entry of the topic's newest message if the topic was forgotten, and otherwise 0.
    forgotten_index: u64,
}

#[derive(Debug, Default)]
pub(super) struct Removals {
    recent: VecDeque<Removal>,
    /// `recent` has all removals after this entry. Earlier removals may be missing.
    known_after: u64,
}

impl Removals {
    /// Creates an empty list of removals for a replica that has loaded its state as of `entry`.
    pub(super) fn after(entry: u64) -> Self {
        Self {
            recent: VecDeque::new(),
            known_after: entry,
        }
    }

    pub(super) fn note_command(&mut self, entry: u64, command: &Command) {
        if matches!(
            command,
            Command::SetOwn { .. }
                | Command::TrimThrough { .. }
                | Command::Shrink { .. }
                | Command::ShrinkThrough { .. }
                | Command::Cut { .. }
                | Command::Delete { .. }
                | Command::DeleteTopics { .. }
        ) {
            command.topics().for_each(|name| self.note(entry, name, 0));
        }
    }

    pub(super) fn note(&mut self, entry: u64, topic: &TopicName, forgotten_index: u64) {
        if self.recent.len() == MAX_REMOVALS
            && let Some(oldest) = self.recent.pop_front()
        {
            self.known_after = oldest.entry;
        }
        self.recent.push_back(Removal {
            entry,
            topic: topic.clone(),
            forgotten_index,
        });
    }

    /// Returns whether a command may have trimmed or deleted a topic after `entry`, or `None` if
    /// the remembered removals do not reach back far enough to tell.
    pub(super) fn has_trimmed(&self, entry: u64, topic: &TopicName) -> Option<bool> {
        self.any_after(entry, |one| one.topic == *topic)
    }

    /// Returns whether a matching topic with messages after the entry `passed` was forgotten after
    /// `entry`, or `None` if the remembered removals do not reach back far enough to tell.
    pub(super) fn has_forgotten(
        &self,
        entry: u64,
        pattern: &TopicPattern,
        passed: u64,
    ) -> Option<bool> {
        self.any_after(entry, |one| {
            one.forgotten_index > passed && pattern.matches(&one.topic)
        })
    }

    fn any_after(&self, entry: u64, test: impl Fn(&Removal) -> bool) -> Option<bool> {
        let mut later = self.recent.iter().rev().take_while(|one| one.entry > entry);
        let is_found = later.any(test);
        (is_found || self.known_after <= entry).then_some(is_found)
    }
}
