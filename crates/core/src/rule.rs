//! Topic rules (protocol section 10): class, retention, slow-consumer policy and dedup window.
//!
//! A topic's rules are the defaults, overridden by the most specific matching pattern, and then by
//! the topic's own rules.

use std::time::Duration;

use crate::name::{TopicName, TopicPattern};

mod text;

pub use text::size;

/// Where a topic's messages are stored, and what an ack guarantees (docs/contract.md).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    #[default]
    Durable,
    Ephemeral,
}

/// What a slow subscriber of the topic receives (C25).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Slow {
    /// Every retained message, read from history.
    #[default]
    CatchUp,
    /// Once it lags by more than `slow_lag` messages, a gap and then the newest message.
    Conflate,
}

/// How `text/html` payloads are rendered in HTML fragments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Html {
    #[default]
    Escape,
    Verbatim,
}

/// Whether the first publish creates a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum CreatePolicy {
    #[default]
    OnUse,
    Explicit,
}

/// The effective rules of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    pub class: Class,
    /// The maximum number of retained messages.
    pub retain_count: u64,
    /// The maximum retained bytes, measured by [`Content::cost`](crate::message::Content::cost).
    pub retain_bytes: u64,
    /// The running time for which a message is retained.
    pub retain_age: Duration,
    pub slow: Slow,
    /// The number of messages by which a session may lag before `Slow::Conflate` skips.
    pub slow_lag: u64,
    /// The running time for which an idempotency key is remembered.
    pub dedup_age: Duration,
    pub html: Html,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            class: Class::Durable,
            retain_count: 1_000,
            retain_bytes: 1 << 20,
            retain_age: Duration::from_secs(3_600),
            slow: Slow::CatchUp,
            slow_lag: 500,
            dedup_age: Duration::from_secs(120),
            html: Html::Escape,
        }
    }
}

/// One layer of rules. The fields that are set override the layers below.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleLayer {
    pub class: Option<Class>,
    pub retain_count: Option<u64>,
    pub retain_bytes: Option<u64>,
    pub retain_age: Option<Duration>,
    pub slow: Option<Slow>,
    pub slow_lag: Option<u64>,
    pub dedup_age: Option<Duration>,
    pub html: Option<Html>,
}

impl RuleLayer {
    /// Applies this layer on top of `below`.
    pub fn over(&self, below: &Rules) -> Rules {
        Rules {
            class: self.class.unwrap_or(below.class),
            retain_count: self.retain_count.unwrap_or(below.retain_count),
            retain_bytes: self.retain_bytes.unwrap_or(below.retain_bytes),
            retain_age: self.retain_age.unwrap_or(below.retain_age),
            slow: self.slow.unwrap_or(below.slow),
            slow_lag: self.slow_lag.unwrap_or(below.slow_lag),
            dedup_age: self.dedup_age.unwrap_or(below.dedup_age),
            html: self.html.unwrap_or(below.html),
        }
    }

    /// Returns this layer with its unset fields taken from `before`.
    #[must_use]
    pub fn with(&self, before: &Self) -> Self {
        Self {
            class: self.class.or(before.class),
            retain_count: self.retain_count.or(before.retain_count),
            retain_bytes: self.retain_bytes.or(before.retain_bytes),
            retain_age: self.retain_age.or(before.retain_age),
            slow: self.slow.or(before.slow),
            slow_lag: self.slow_lag.or(before.slow_lag),
            dedup_age: self.dedup_age.or(before.dedup_age),
            html: self.html.or(before.html),
        }
    }

    /// Returns true if both layers set the same rule.
    pub fn meets(&self, other: &Self) -> bool {
        fn both<T>(one: &Option<T>, other: &Option<T>) -> bool {
            one.is_some() && other.is_some()
        }
        both(&self.class, &other.class)
            || both(&self.retain_count, &other.retain_count)
            || both(&self.retain_bytes, &other.retain_bytes)
            || both(&self.retain_age, &other.retain_age)
            || both(&self.slow, &other.slow)
            || both(&self.slow_lag, &other.slow_lag)
            || both(&self.dedup_age, &other.dedup_age)
            || both(&self.html, &other.html)
    }

    /// Checks that every rule is in range. `payload_limit` is the cluster's maximum payload size.
    pub fn check(&self, payload_limit: u64) -> Result<(), BadRule> {
        let within = |value: Option<u64>, low: u64, high: u64, rule: &'static str| match value {
            Some(v) if v < low || v > high => Err(BadRule { rule, low, high }),
            _ => Ok(()),
        };
        within(self.retain_count, 1, 1_000_000, "retain_count")?;
        within(self.retain_bytes, payload_limit, 1 << 30, "retain_bytes")?;
        check_duration(self.retain_age, 30 * DAY, "retain_age")?;
        within(self.slow_lag, 1, 1_000_000, "slow_lag")?;
        check_duration(self.dedup_age, DAY, "dedup_age")
    }
}

/// A day, in seconds.
const DAY: u64 = 86_400;

/// Rejects a duration below one second or above `high` seconds.
fn check_duration(age: Option<Duration>, high: u64, rule: &'static str) -> Result<(), BadRule> {
    let range = Duration::from_secs(1)..=Duration::from_secs(high);
    match age {
        Some(age) if !range.contains(&age) => Err(BadRule { rule, low: 1, high }),
        _ => Ok(()),
    }
}

/// The rules of a pattern: a layer for matching topics, plus settings that only a pattern can have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PatternRules {
    pub rules: RuleLayer,
    /// The running time without a publish after which an automatically created topic is removed,
    /// once it retains nothing.
    pub forget_after: Option<Duration>,
}

impl PatternRules {
    /// Creates the rules of a pattern.
    pub fn new(rules: RuleLayer, forget_after: Option<Duration>) -> Self {
        Self {
            rules,
            forget_after,
        }
    }

    /// Returns the rules of `pattern` after applying this partial update.
    ///
    /// Unset fields keep the pattern's values in `configured`. If the pattern has no rules yet,
    /// they come from the wider pattern that covers its topics, which is returned too. `configured`
    /// must be sorted from the least to the most specific pattern.
    #[must_use]
    pub fn set_of<'a>(
        &self,
        pattern: &TopicPattern,
        configured: &'a [(TopicPattern, Self)],
    ) -> (Self, Option<&'a TopicPattern>) {
        let own = configured.iter().find(|(have, _)| have == pattern);
        let wider = || configured.iter().rfind(|(have, _)| have.covers(pattern));
        let Some((from, before)) = own.or_else(wider) else {
            return (self.clone(), None);
        };
        let whole = Self {
            rules: self.rules.with(&before.rules),
            forget_after: self.forget_after.or(before.forget_after),
        };
        (whole, Some(from).filter(|from| *from != pattern))
    }

    /// Checks that every rule is in range. `payload_limit` is the cluster's maximum payload size.
    pub fn check(&self, payload_limit: u64) -> Result<(), BadRule> {
        self.rules.check(payload_limit)?;
        check_duration(self.forget_after, 3_650 * DAY, "forget_after")
    }
}

impl From<RuleLayer> for PatternRules {
    fn from(rules: RuleLayer) -> Self {
        Self::new(rules, None)
    }
}

/// A rule whose value is out of range. Durations are in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadRule {
    pub rule: &'static str,
    pub low: u64,
    pub high: u64,
}

/// The cluster's rules by pattern, and the metadata version that they come from. The table is
/// replicated to each shard as one entry, so that all replicas resolve rules identically.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleTable {
    pub version: u64,
    pub create: CreatePolicy,
    /// The maximum number of topics in the cluster. 0 means the default, 1,000,000.
    pub max_topics: u64,
    /// Sorted by [`TopicPattern::cmp_specific`] and then by text, so the last match wins.
    rows: Vec<(TopicPattern, PatternRules)>,
}

impl RuleTable {
    /// Maximum number of patterns in a cluster.
    pub const MAX_ROWS: usize = 1_000;
    /// The default of [`PatternRules::forget_after`].
    pub const FORGET_AFTER: Duration = Duration::from_secs(7 * DAY);

    /// Sets the rules of a pattern. Returns false if the table is full.
    #[must_use]
    pub fn put(&mut self, pattern: TopicPattern, rules: impl Into<PatternRules>) -> bool {
        match self.find(&pattern) {
            Ok(at) => self.rows[at].1 = rules.into(),
            Err(_) if self.rows.len() >= Self::MAX_ROWS => return false,
            Err(at) => self.rows.insert(at, (pattern, rules.into())),
        }
        true
    }

    /// Removes the rules of a pattern. Returns false if it had none.
    pub fn remove(&mut self, pattern: &TopicPattern) -> bool {
        let found = self.find(pattern);
        if let Ok(at) = found {
            self.rows.remove(at);
        }
        found.is_ok()
    }

    /// Returns the patterns and their rules, from the least to the most specific.
    pub fn rows(&self) -> &[(TopicPattern, PatternRules)] {
        &self.rows
    }

    /// Like [`rows`](Self::rows), but clones the rules.
    pub fn patterns(&self) -> impl Iterator<Item = (&TopicPattern, PatternRules)> {
        let rows = self.rows.iter();
        rows.map(|(pattern, configured)| (pattern, configured.clone()))
    }

    /// Returns the idle running time after which the topic is removed, if it was created
    /// automatically.
    pub fn forget_after(&self, topic: &TopicName) -> Duration {
        let configured = self
            .row(topic)
            .and_then(|(_, configured)| configured.forget_after);
        configured.unwrap_or(Self::FORGET_AFTER)
    }

    /// Returns the most specific pattern that matches the topic.
    pub fn pattern_of(&self, topic: &TopicName) -> Option<&TopicPattern> {
        self.row(topic).map(|(pattern, _)| pattern)
    }

    /// Returns the row of the most specific matching pattern.
    fn row(&self, topic: &TopicName) -> Option<&(TopicPattern, PatternRules)> {
        let mut rows = self.rows.iter().rev();
        rows.find(|(pattern, _)| pattern.matches(topic))
    }

    /// Returns the effective rules of a topic whose own rules are `own`.
    pub fn resolve(&self, topic: &TopicName, own: &RuleLayer) -> Rules {
        let base = Rules::default();
        let ruled = self
            .row(topic)
            .map_or(base.clone(), |(_, configured)| configured.rules.over(&base));
        own.over(&ruled)
    }

    fn find(&self, pattern: &TopicPattern) -> Result<usize, usize> {
        self.rows.binary_search_by(|(have, _)| {
            have.cmp_specific(pattern)
                .then_with(|| have.as_str().cmp(pattern.as_str()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{retain, retain_age};

    #[test]
    fn the_most_specific_pattern_wins_and_create_wins_over_it() {
        let mut table = RuleTable::default();
        assert!(table.put(">".parse().unwrap(), retain(1)));
        assert!(table.put("chat.*".parse().unwrap(), retain(2)));
        assert!(table.put("chat.7".parse().unwrap(), retain(3)));
        let resolved =
            |topic: &str, own: &RuleLayer| table.resolve(&topic.parse().unwrap(), own).retain_count;
        assert_eq!(resolved("news", &RuleLayer::default()), 1);
        assert_eq!(resolved("chat.8", &RuleLayer::default()), 2);
        assert_eq!(resolved("chat.7", &RuleLayer::default()), 3);
        assert_eq!(resolved("chat.7", &retain(4)), 4);
        assert_eq!(resolved("$sys", &RuleLayer::default()), 1_000);
    }

    #[test]
    fn a_pattern_sets_the_idle_expiry_of_its_topics_until_its_rules_are_replaced() {
        let days = |days: u64| Duration::from_secs(days * DAY);
        let mut table = RuleTable::default();
        let after = |table: &RuleTable, topic: &str| table.forget_after(&topic.parse().unwrap());
        let put = |table: &mut RuleTable, pattern: &str, time: Option<Duration>| {
            let rules = PatternRules::new(retain(5), time);
            assert!(table.put(pattern.parse().unwrap(), rules));
        };
        assert_eq!(after(&table, "user.7"), days(7));
        put(&mut table, "user.*", Some(days(30)));
        put(&mut table, "user.8", None);
        assert_eq!(after(&table, "user.7"), days(30));
        assert_eq!(after(&table, "user.8"), days(7), "the most specific rules");
        let configured = table.patterns().find(|(of, _)| of.as_str() == "user.*");
        assert_eq!(
            configured.unwrap().1,
            PatternRules::new(retain(5), Some(days(30)))
        );
        assert!(table.put("user.*".parse().unwrap(), retain(6)));
        assert_eq!(after(&table, "user.7"), days(7));
        put(&mut table, "user.*", Some(days(30)));
        assert!(table.remove(&"user.*".parse().unwrap()));
        assert_eq!(after(&table, "user.7"), days(7));
        let never = PatternRules::new(RuleLayer::default(), Some(days(3_651)));
        assert_eq!(never.check(65_536).unwrap_err().rule, "forget_after");
    }

    #[test]
    fn setting_one_rule_leaves_the_others() {
        let age = |hours: u64| retain_age(hours * 3_600);
        let both = |n, hours| retain(n).with(&age(hours));
        let configured = [
            (">".parse().unwrap(), retain(9).into()),
            ("audit.>".parse().unwrap(), retain(50_000).into()),
        ];
        let set = |pattern: &str| {
            let rules = PatternRules::from(age(24));
            let (whole, from) = rules.set_of(&pattern.parse().unwrap(), &configured);
            (whole.rules, from.map(TopicPattern::as_str))
        };
        assert_eq!(set("audit.>"), (both(50_000, 24), None));
        assert_eq!(set("audit.a"), (both(50_000, 24), Some("audit.>")));
        assert_eq!(set("news"), (both(9, 24), Some(">")));
        assert_eq!(set("$sys.a"), (age(24), None));
        assert!(both(1, 1).meets(&age(2)) && !retain(1).meets(&age(2)));
    }

    #[test]
    fn a_time_below_a_second_or_a_little_too_long_is_refused() {
        let (ms, day) = (Duration::from_millis(1), Duration::from_secs(86_400));
        let second = Duration::from_secs(1);
        let keys = |age| RuleLayer {
            dedup_age: Some(age),
            ..RuleLayer::default()
        };
        let messages = |age| RuleLayer {
            retain_age: Some(age),
            ..RuleLayer::default()
        };
        for bad in [second - ms, day + ms] {
            let why = keys(bad).check(65_536).unwrap_err();
            assert_eq!((why.rule, why.low, why.high), ("dedup_age", 1, 86_400));
        }
        for bad in [second - ms, 30 * day + ms] {
            let why = messages(bad).check(65_536).unwrap_err();
            assert_eq!(why.rule, "retain_age");
        }
        for good in [second, second + ms, day] {
            assert_eq!(keys(good).check(65_536), Ok(()));
            assert_eq!(messages(good).check(65_536), Ok(()));
        }
    }
}
