//! Topic rules (protocol section 10): class, retention, slow-consumer policy and dedup window.
//!
//! A topic's rules are the defaults, overridden by the most specific matching pattern with what it
//! inherits, and then by the topic's own rules.

use std::time::Duration;

use crate::name::{TopicName, TopicPattern};

mod actions;
mod definitions;
mod former_names;
mod inheritance;
mod ranges;
mod text;

pub use definitions::{DEFINITIONS, Definition, Kind, PatternRules, Value};
pub use text::{age, may_mean_months, parse_age, parse_duration, size};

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

impl CreatePolicy {
    /// Returns the name in commands, rules files and JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::OnUse => "on_use",
            Self::Explicit => "explicit",
        }
    }

    /// Returns the policy with this name.
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = [Self::OnUse, Self::Explicit].into_iter();
        all.find(|policy| policy.as_str() == name)
    }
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

impl Rules {
    /// Returns the fixed rules of `$events.ROOM`. The size allows the full count of the largest events.
    pub(crate) fn of_events() -> Self {
        Self {
            retain_count: 100_000,
            retain_bytes: 256 << 20,
            retain_age: Duration::from_secs(DAY),
            ..Self::default()
        }
    }

    /// Returns these rules as a layer that sets every rule.
    pub fn to_layer(&self) -> RuleLayer {
        RuleLayer {
            class: Some(self.class),
            retain_count: Some(self.retain_count),
            retain_bytes: Some(self.retain_bytes),
            retain_age: Some(self.retain_age),
            slow: Some(self.slow),
            slow_lag: Some(self.slow_lag),
            dedup_age: Some(self.dedup_age),
            html: Some(self.html),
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
    pub fn overlaps(&self, other: &Self) -> bool {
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
}

/// A day, in seconds.
const DAY: u64 = 86_400;

/// The value of the rule `push_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PushAfter {
    /// Unsets the rule in a partial update. It is stored and sent as an absent rule, unless the
    /// pattern inherits: there it overrides the delay of a less specific pattern.
    Off,
    Delay(Duration),
}

/// The value of the rule `end_after`. `Off` is stored under the same conditions as for `push_after`.
pub type EndAfter = PushAfter;

/// The value of the rule `value_age`. `Off` is stored under the same conditions as for `push_after`.
pub type ValueAge = PushAfter;

/// The value of the rule `state`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum StateRule {
    /// No value can be set. It is stored and sent as an absent rule, unless the pattern inherits.
    #[default]
    Off,
    /// Whoever may publish may change every value.
    Shared,
    /// A token may change only the values of its subject.
    Own,
}

impl PatternRules {
    /// Creates the rules of a pattern.
    pub fn new(rules: RuleLayer, forget_after: Option<Duration>) -> Self {
        Self {
            rules,
            forget_after,
            ..Self::default()
        }
    }

    /// Returns the rules of `pattern` after applying this partial update.
    ///
    /// Unset fields keep the pattern's values in `configured`. If the pattern has no rules yet,
    /// they come from the wider pattern that covers its topics, which is returned too, unless
    /// the update sets `inherit`. `configured` must be sorted from the least to the most specific
    /// pattern.
    #[must_use]
    pub fn merged<'a>(
        &self,
        pattern: &TopicPattern,
        configured: &'a [(TopicPattern, Self)],
    ) -> (Self, Option<&'a TopicPattern>) {
        let own = configured.iter().find(|(have, _)| have == pattern);
        let wider = || configured.iter().rfind(|(have, _)| have.covers(pattern));
        let Some((from, before)) = own.or_else(|| wider().filter(|_| !self.inherits())) else {
            return (self.clone().normalized(), None);
        };
        let mut whole = before.clone();
        // A new pattern that must not inherit needs a copy of what the wider one inherits too.
        if own.is_none() && self.inherit == Some(false) {
            let covering = configured.iter().filter(|(have, _)| have.covers(pattern));
            for (_, below) in covering.rev().skip(1) {
                if whole.inherits() {
                    whole = whole.with(below);
                }
            }
        }
        for (rule, value) in Definition::set_in(self) {
            rule.set(&mut whole, value);
        }
        (
            whole.normalized(),
            Some(from).filter(|from| *from != pattern),
        )
    }

    /// Returns the delay of notifications, or `None` if they are not pushed.
    pub fn push_delay(&self) -> Option<Duration> {
        match self.push_after? {
            PushAfter::Off => None,
            PushAfter::Delay(delay) => Some(delay),
        }
    }

    /// Returns the name of a rule that is set, and that neither a topic nor the defaults can have.
    pub fn pattern_only_rule(&self) -> Option<&'static str> {
        Definition::set_in(self).find_map(|(rule, _)| rule.is_pattern_only().then_some(rule.name))
    }

    /// Returns these rules as they are stored: without the values that only unset a rule.
    #[must_use]
    pub fn normalized(mut self) -> Self {
        if !self.inherits() {
            self.inherit = None;
            self.push_after = self.push_delay().map(PushAfter::Delay);
            self.end_after = self.end_delay().map(EndAfter::Delay);
            self.state = self.state.filter(|_| self.has_state());
            self.value_age = self.value_delay().map(ValueAge::Delay);
        }
        self
    }

    /// Returns the lowest feature level whose binaries know all the rules that are set.
    pub fn level(&self) -> u32 {
        let rules = self.clone().normalized();
        let levels = Definition::set_in(&rules).map(|(rule, _)| rule.level);
        let both = (rules.has_final_values()).then_some(crate::level::FINAL_VALUES);
        levels.chain(both).max().unwrap_or(1)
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
    /// The maximum number of topics in the cluster. 0 means the default of the feature level.
    pub max_topics: u64,
    /// The layer below all patterns. It applies only to durable topics, and never sets the class.
    pub defaults: RuleLayer,
    /// Sorted by [`TopicPattern::cmp_specific`] and then by text, so the last match wins.
    rows: Vec<(TopicPattern, PatternRules)>,
    /// True if a row has `push_after`. Otherwise a publish need not look for that rule.
    has_push: bool,
    /// Likewise for `end_after`.
    has_ends: bool,
    /// Likewise for `value_age`.
    has_value_ages: bool,
}

impl RuleTable {
    /// Maximum number of patterns in a cluster.
    pub const MAX_ROWS: usize = 1_000;
    /// The default of [`PatternRules::forget_after`].
    pub const FORGET_AFTER: Duration = Duration::from_secs(7 * DAY);

    /// Returns the defaults of a new cluster, whose history is on disk. An upgraded cluster has
    /// none, so that an upgrade does not keep messages for longer than its users expect.
    pub fn initial_defaults() -> RuleLayer {
        RuleLayer {
            retain_age: Some(Duration::from_secs(7 * DAY)),
            ..RuleLayer::default()
        }
    }

    /// Sets the rules of a pattern. Returns false if the table is full.
    #[must_use]
    pub fn put(&mut self, pattern: TopicPattern, rules: impl Into<PatternRules>) -> bool {
        let rules = rules.into().normalized();
        match self.find(&pattern) {
            Ok(at) => self.rows[at].1 = rules,
            Err(_) if self.rows.len() >= Self::MAX_ROWS => return false,
            Err(at) => self.rows.insert(at, (pattern, rules)),
        }
        self.note_rare_rules();
        true
    }

    /// Removes the rules of a pattern. Returns false if it had none.
    pub fn remove(&mut self, pattern: &TopicPattern) -> bool {
        let found = self.find(pattern);
        if let Ok(at) = found {
            self.rows.remove(at);
            self.note_rare_rules();
        }
        found.is_ok()
    }

    fn note_rare_rules(&mut self) {
        self.has_push = self.rows.iter().any(|row| row.1.push_delay().is_some());
        self.has_ends = self.rows.iter().any(|row| row.1.end_delay().is_some());
        self.has_value_ages = self.rows.iter().any(|row| row.1.value_delay().is_some());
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
        let configured = self.rules_of(topic).and_then(|rules| rules.forget_after);
        configured.unwrap_or(Self::FORGET_AFTER)
    }

    /// Returns how many of the topic's newest messages outlive its age limit and the disk budget.
    pub fn retain_last(&self, topic: &TopicName) -> u64 {
        let configured = self.rules_of(topic).and_then(|rules| rules.retain_last);
        configured.unwrap_or(0)
    }

    /// Returns the topic's maximum payload size, if its pattern overrides the cluster's.
    pub fn max_payload(&self, topic: &TopicName) -> Option<u64> {
        self.rules_of(topic)?.max_payload
    }

    /// Returns the delay of the topic's notifications, or `None` if they are not pushed.
    pub fn push_after(&self, topic: &TopicName) -> Option<Duration> {
        let configured = self.has_push.then(|| self.rules_of(topic))??;
        let is_durable = configured.rules.class != Some(Class::Ephemeral);
        configured.push_delay().filter(|_| is_durable)
    }

    /// Returns true if any pattern sets `push_after`.
    pub fn has_push(&self) -> bool {
        self.has_push
    }

    /// Returns the largest `max_payload` of the patterns for which `allowed` is true.
    pub fn largest_payload(&self, allowed: impl Fn(&TopicPattern) -> bool) -> Option<u64> {
        let rows = self.rows.iter();
        rows.filter_map(|(pattern, rules)| rules.max_payload.filter(|_| allowed(pattern)))
            .max()
    }

    /// Returns the effective rules of a topic whose own rules are `own`.
    pub fn resolve(&self, topic: &TopicName, own: &RuleLayer) -> Rules {
        if topic.is_events() {
            return Rules::of_events();
        }
        match self.rules_of(topic) {
            Some(configured) => self.over_defaults(&own.with(&configured.rules)),
            None => self.over_defaults(own),
        }
    }

    /// Like [`resolve`](Self::resolve), for an existing topic. Its class is fixed, whatever its
    /// pattern says now, and decides whether the cluster's defaults apply.
    pub fn resolve_as(&self, class: Class, topic: &TopicName, own: &RuleLayer) -> Rules {
        let own = RuleLayer {
            class: Some(class),
            ..own.clone()
        };
        self.resolve(topic, &own)
    }

    /// Returns the effective rules of a topic for which only `layer` is set.
    pub fn over_defaults(&self, layer: &RuleLayer) -> Rules {
        let base = Rules::default();
        match layer.class.unwrap_or_default() {
            Class::Durable => layer.over(&self.defaults.over(&base)),
            Class::Ephemeral => layer.over(&base),
        }
    }

    fn find(&self, pattern: &TopicPattern) -> Result<usize, usize> {
        self.rows.binary_search_by(|(have, _)| {
            have.cmp_specific(pattern)
                .then_with(|| have.as_str().cmp(pattern.as_str()))
        })
    }
}

#[cfg(test)]
mod tests;
