//! What a hook's topics retain, which is the longest outage that it survives without a gap.

use std::time::Duration;

use super::HookFilter;
use crate::name::TopicPattern;
use crate::rule::{Class, RuleTable, Rules};

/// The limits of each topic of a pattern, unless the topic has rules of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookRetention {
    pub pattern: TopicPattern,
    /// True if the limits are those of the presence events of these rooms.
    pub presence: bool,
    /// Ephemeral topics are not delivered.
    pub ephemeral: bool,
    pub age: Duration,
    pub count: u64,
    pub bytes: u64,
}

impl HookFilter {
    /// Returns the limits that apply to some of the hook's topics, the shortest age first.
    pub fn retention(&self, table: &RuleTable) -> Vec<HookRetention> {
        let patterns = self.topics.iter().chain(&self.ends);
        let topics = patterns.flat_map(|own| rules_within(own, table));
        let rooms = self.presence.iter().map(|room| (room, Rules::of_events()));
        let both = (topics.map(|row| (row, false))).chain(rooms.map(|row| (row, true)));
        let mut all = Vec::from_iter(both.map(|((pattern, rules), presence)| HookRetention {
            pattern: pattern.clone(),
            presence,
            ephemeral: rules.class == Class::Ephemeral,
            age: rules.retain_age,
            count: rules.retain_count,
            bytes: rules.retain_bytes,
        }));
        all.sort_by(|a, b| (a.age, a.pattern.as_str()).cmp(&(b.age, b.pattern.as_str())));
        all.dedup();
        all
    }
}

/// Returns the rules of the exceptions within `own`, followed by those of its other topics.
fn rules_within<'a>(own: &'a TopicPattern, table: &'a RuleTable) -> Vec<(&'a TopicPattern, Rules)> {
    let mut all = Vec::new();
    for (pattern, row) in table.rows().iter().rev() {
        if pattern.covers(own) {
            if !row.inherits() {
                break;
            }
        } else if pattern.overlaps(own) {
            let rules = table.combined(|other| other.covers(pattern) || other.covers(own));
            all.push((
                pattern,
                table.over_defaults(&rules.unwrap_or_default().rules),
            ));
        }
    }
    all.push((own, table.over_defaults(&table.rules_covering(own).rules)));
    all
}
