//! Counts the messages that several changes drop together. A node can weigh only one change, so each
//! topic whose limits shrink is weighed with the rules that it will have in the end.

use fanfare_client::{PatternRules, RuleChange, RuleImpact, TopicRow};
use fanfare_core::rule::{Class, RuleTable};
use fanfare_core::rule_change::SAMPLED_TOPICS;
use futures_util::future::try_join_all;

use crate::connection::RetryingAdmin;
use crate::scan::Topics;

/// With more topics than this, counting would take minutes.
const MAX_TOPICS: usize = 200_000;
const CONCURRENT_TOPICS: usize = 32;

/// Returns true if the sum of the impacts of single changes shows whether messages are dropped.
pub fn is_conclusive(sum: RuleImpact, changes: usize) -> bool {
    match sum.messages {
        // An older release reports no loss if its sample has none.
        0 => sum.topics + sum.others <= SAMPLED_TOPICS,
        // One change may retain what another would drop by itself.
        _ => changes == 1,
    }
}

/// Returns what the rules of `table` would drop, or `None` if that cannot be counted.
pub async fn count(client: &RetryingAdmin, table: &RuleTable) -> Option<RuleImpact> {
    let (mut total, mut listed) = (RuleImpact::default(), 0);
    let mut topics = Topics::new(client, None);
    while let Some(rows) = topics.next_page().await.ok()? {
        listed += rows.len();
        if listed > MAX_TOPICS {
            return None;
        }
        let mut changes = Vec::new();
        for row in &rows {
            if let Some(rules) = tighter_rules(row, table) {
                // A topic's name is more specific than any other pattern.
                let pattern = row.info.name.as_str().parse().ok()?;
                changes.push(RuleChange::Pattern(pattern, Some(rules)));
            }
        }
        for changes in changes.chunks(CONCURRENT_TOPICS) {
            let calls = changes
                .iter()
                .map(|change| client.call(async move |admin| admin.weigh_rules(change).await));
            for impact in try_join_all(calls).await.ok()? {
                total += impact;
            }
        }
    }
    Some(total)
}

/// Returns a topic's new rules if they may drop some of its stored messages.
fn tighter_rules(row: &TopicRow, table: &RuleTable) -> Option<PatternRules> {
    let (name, old) = (&row.info.name, &row.info.rules);
    let new = table.resolve_as(old.class, name, &row.own);
    let retain_last = table.retain_last(name);
    let may_drop = new.retain_count < row.retained()
        || new.retain_bytes < row.info.bytes
        || new.retain_age < old.retain_age
        || retain_last < row.retain_last.unwrap_or(0);
    let mut rules = PatternRules::from(new.to_layer());
    rules.retain_last = (retain_last > 0).then_some(retain_last);
    (may_drop && old.class == Class::Durable && row.retained() > 0).then_some(rules)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_without_losses_does_not_prove_that_nothing_is_dropped() {
        let harmless = |topics| RuleImpact {
            topics,
            ..RuleImpact::default()
        };
        assert!(is_conclusive(harmless(SAMPLED_TOPICS), 1));
        assert!(!is_conclusive(harmless(SAMPLED_TOPICS + 1), 1));
    }
}
