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
mod tests {
    use super::*;
    use crate::rule::DAY;
    use crate::testing::{retain, retain_age, retain_bytes};

    #[test]
    fn history_on_disk_raises_the_limits_of_retention() {
        for (largest, too_large) in [
            (retain(1_000_000_000), retain(1_000_000_001)),
            (retain_age(3_650 * DAY), retain_age(3_650 * DAY + 1)),
            (retain_bytes(64 << 40), retain_bytes((64 << 40) + 1)),
        ] {
            assert_eq!(largest.check_at(ON_DISK, 65_536), Ok(()));
            assert!(largest.check_at(ON_DISK - 1, 65_536).is_err());
            assert!(too_large.check_at(ON_DISK, 65_536).is_err());
        }
        let ephemeral = RuleLayer {
            class: Some(Class::Ephemeral),
            ..retain_bytes(2 << 30)
        };
        assert_eq!(ephemeral.check(65_536).unwrap_err().high, 1 << 30);
    }

    #[test]
    fn retain_last_and_max_payload_have_ranges() {
        let check = |retain_last, max_payload| {
            let rules = PatternRules {
                retain_last: Some(retain_last),
                max_payload: Some(max_payload),
                ..PatternRules::default()
            };
            rules.check(65_536).map_err(|bad| bad.to_string())
        };
        assert_eq!(check(0, 65_536), Ok(()));
        assert_eq!(check(1_000, 1 << 20), Ok(()));
        let text = "`retain_last` must be from 0 to 1000";
        assert_eq!(check(1_001, 65_536).unwrap_err(), text);
        let text = "`max_payload` must be from 64 KiB to 1 MiB";
        assert_eq!(check(1, 65_535).unwrap_err(), text);
        assert_eq!(check(1, (1 << 20) + 1).unwrap_err(), text);
    }
}
