//! Checks the ranges of rules. They depend on the feature level, because history in memory allows
//! less than history on disk, and every replica must refuse the same rules.

use std::time::Duration;

use super::definitions::Scope;
use super::{BadRule, Class, Definition, PatternRules, RuleLayer, Value};
use crate::level::{KNOWN, ON_DISK};

impl RuleLayer {
    /// Checks that every rule is in range at the highest feature level. `payload_limit` is the
    /// cluster's maximum payload size.
    pub fn check(&self, payload_limit: u64) -> Result<(), BadRule> {
        self.check_at(KNOWN, payload_limit)
    }

    /// Like [`check`](Self::check), for a cluster at feature level `level`.
    pub fn check_at(&self, level: u32, payload_limit: u64) -> Result<(), BadRule> {
        PatternRules::from(self.clone()).check_at(level, payload_limit)
    }
}

impl PatternRules {
    /// Checks that every rule is in range at the highest feature level. `payload_limit` is the
    /// cluster's maximum payload size.
    pub fn check(&self, payload_limit: u64) -> Result<(), BadRule> {
        self.check_at(KNOWN, payload_limit)
    }

    /// Like [`check`](Self::check), for a cluster at feature level `level`.
    pub fn check_at(&self, level: u32, payload_limit: u64) -> Result<(), BadRule> {
        let scope = Scope {
            has_disk: level >= ON_DISK,
            is_on_disk: level >= ON_DISK && self.rules.class != Some(Class::Ephemeral),
            payload_limit,
        };
        let bad = Definition::set_in(self).filter_map(|(rule, value)| {
            let (rule, (low, high)) = (rule.name, rule.range?(scope).into_inner());
            let is_within = if let Value::Number(number) = value {
                (low..=high).contains(&number)
            } else {
                (Duration::from_secs(low)..=Duration::from_secs(high)).contains(&value.time()?)
            };
            (!is_within).then_some(BadRule { rule, low, high })
        });
        // Of several mistakes, every release reports that in `max_payload` last.
        let first = bad.min_by_key(|bad| bad.rule == "max_payload");
        first.map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests;
