//! Conversions for the rules of a pattern, in their stored and their public form.

use std::time::Duration;

use fanfare_types::name::TopicPattern;
use fanfare_types::rule::{PatternRules, PushAfter, RuleLayer};

use super::wire::{Nanos, Wire};
use super::{Malformed, pattern};
#[cfg(feature = "node")]
use crate::pb::stored;
use crate::pb::v1;

#[cfg(feature = "node")]
pub(crate) fn rule_to_pb(pattern: &TopicPattern, rules: &PatternRules) -> stored::Rule {
    let pattern = pattern.as_str().to_owned();
    stored::Rule {
        pattern,
        ..rules.into()
    }
}

#[cfg(feature = "node")]
pub(crate) fn rule(raw: stored::Rule) -> Result<(TopicPattern, PatternRules), Malformed> {
    let which = pattern(&raw.pattern, "pattern");
    let rules = raw.try_into()?;
    Ok((which?, rules))
}

#[cfg(feature = "node")]
impl From<&PatternRules> for stored::Rule {
    fn from(rules: &PatternRules) -> Self {
        let Nanos(forget_after_ns) = rules.forget_after.to_wire();
        let Nanos(push_after_ns) = rules.push_delay().to_wire();
        Self {
            pattern: String::new(),
            rules: Some((&rules.rules).into()),
            forget_after_ns,
            retain_last: rules.retain_last,
            max_payload: rules.max_payload,
            push_after_ns,
            inherit: rules.inherits(),
            push_off: turns_push_off(rules),
        }
    }
}

#[cfg(feature = "node")]
impl TryFrom<stored::Rule> for PatternRules {
    type Error = Malformed;

    fn try_from(raw: stored::Rule) -> Result<Self, Malformed> {
        let layer = raw.rules.unwrap_or_default().try_into()?;
        let mut rules = Self::new(layer, raw.forget_after_ns.map(Duration::from_nanos));
        (rules.retain_last, rules.max_payload) = (raw.retain_last, raw.max_payload);
        let delay = raw.push_after_ns.map(Duration::from_nanos);
        rules.push_after = push_after(delay, raw.push_off && raw.inherit)?;
        rules.inherit = raw.inherit.then_some(true);
        Ok(rules)
    }
}

impl From<&PatternRules> for v1::Rules {
    fn from(all: &PatternRules) -> Self {
        Self {
            class: all.rules.class.to_wire(),
            retain_count: all.rules.retain_count,
            retain_bytes: all.rules.retain_bytes,
            retain_age: all.rules.retain_age.to_wire(),
            slow: all.rules.slow.to_wire(),
            slow_lag: all.rules.slow_lag,
            dedup_age: all.rules.dedup_age.to_wire(),
            html: all.rules.html.to_wire(),
            forget_after: all.forget_after.to_wire(),
            retain_last: all.retain_last,
            max_payload: all.max_payload,
            push_after: all.push_delay().to_wire(),
            inherit: all.inherits(),
            push_off: turns_push_off(all),
        }
    }
}

impl TryFrom<v1::Rules> for PatternRules {
    type Error = Malformed;

    fn try_from(raw: v1::Rules) -> Result<Self, Malformed> {
        let forget_after = Wire::from_field(raw.forget_after, "forget_after")?;
        let layer = RuleLayer {
            slow: Wire::from_field(raw.slow, "slow")?,
            html: Wire::from_field(raw.html, "html")?,
            class: Wire::from_field(raw.class, "class")?,
            retain_count: raw.retain_count,
            retain_bytes: raw.retain_bytes,
            retain_age: Wire::from_field(raw.retain_age, "retain_age")?,
            slow_lag: raw.slow_lag,
            dedup_age: Wire::from_field(raw.dedup_age, "dedup_age")?,
        };
        let mut rules = Self::new(layer, forget_after);
        (rules.retain_last, rules.max_payload) = (raw.retain_last, raw.max_payload);
        let delay: Option<Duration> = Wire::from_field(raw.push_after, "push_after")?;
        rules.push_after = push_after(delay, raw.push_off && raw.inherit)?;
        rules.inherit = raw.inherit.then_some(true);
        Ok(rules)
    }
}

/// Returns true if `off` has to be sent, because an absent `push_after` would be inherited.
fn turns_push_off(rules: &PatternRules) -> bool {
    rules.inherits() && rules.push_after == Some(PushAfter::Off)
}

fn push_after(delay: Option<Duration>, is_off: bool) -> Result<Option<PushAfter>, Malformed> {
    if is_off && delay.is_some() {
        return Err(Malformed::new(
            "push_off",
            "cannot be combined with `push_after`",
        ));
    }
    Ok(delay
        .map(PushAfter::Delay)
        .or(is_off.then_some(PushAfter::Off)))
}
