//! Sets or deletes the rules of a pattern, after counting what this does for good. The count
//! decides whether a change with `may_drop=false` is made, and is all that a dry run does.

use fanfare_core::code::Code;
use fanfare_core::level::PROVES_NO_LOSS;
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::PatternRules;
use fanfare_core::rule_change::{
    Dropped, RuleChange, RuleEffects, RuleImpact, RuleOptions, RuleReport, SAMPLED_TOPICS,
};
use fanfare_core::view::{self, Command, Outcome, View};
use fanfare_host::within;
use fanfare_rpc::topics::Preview;

use super::{IMPACT_TIMEOUT, Topics, describe, total};
use crate::audit::Operator;
use crate::directory::no_shards;

pub(super) async fn run(
    topics: &Topics,
    operator: &Operator,
    pattern: TopicPattern,
    rules: Option<PatternRules>,
    options: RuleOptions,
) -> Result<(Dropped, RuleEffects), Refusal> {
    if let Some(rules) = &rules {
        topics.check(None, rules.rules.class.unwrap_or_default(), rules)?;
    }
    let change = Preview::Rules(RuleChange::Pattern(pattern.clone(), rules.clone()));
    let report = count(topics, &change, options).await;
    let dropped = Dropped::from(report.map(|report| report.impact.messages));
    let effects = report.unwrap_or_default().effects;
    if !options.may_drop && !report.is_some_and(|report| report.is_harmless()) {
        return Err(would_harm(report));
    }
    if options.dry_run {
        let view = View::clone(&topics.state.deps.view.borrow());
        return try_out(view, pattern, rules).map(|()| (dropped, effects));
    }
    let (act, what, proposal) = match rules {
        Some(rules) => {
            let what = format!("{pattern}: {rules}");
            ("rules set", what, topics.rules.put(pattern, rules))
        }
        None => {
            let what = pattern.to_string();
            ("rules forgotten", what, topics.rules.delete(pattern))
        }
    };
    let result = proposal.await;
    operator.log_action(act, &what, &describe(report), &result);
    result.map(|()| (dropped, effects))
}

/// Returns the impact of a change, or `None` if it cannot be counted.
async fn count(topics: &Topics, change: &Preview, options: RuleOptions) -> Option<RuleReport> {
    let level = topics.state.deps.view.borrow().level;
    let shards = if options == RuleOptions::default() {
        // Nothing depends on the count, so a shard without a leader must not delay the change.
        let clock = &*topics.state.deps.clock;
        within(clock, IMPACT_TIMEOUT, topics.preview_shards(change)).await?
    } else {
        // A shard counts with the rules that it has, so it must have all earlier changes.
        topics.rules.await_rules().await.ok()?;
        topics.preview_shards(change).await
    };
    let shards = shards.ok()?;
    let report = total(&shards);
    let is_large = |shard: &RuleReport| shard.impact.topics + shard.impact.others > SAMPLED_TOPICS;
    let may_be_sample = level < PROVES_NO_LOSS && shards.iter().any(is_large);
    (report.impact.messages > 0 || !may_be_sample).then_some(report)
}

/// Applies a change to a copy of the view, so that a dry run fails like the change itself.
fn try_out(
    mut view: View,
    pattern: TopicPattern,
    rules: Option<PatternRules>,
) -> Result<(), Refusal> {
    let command = match rules {
        Some(rules) if rules.level() > 1 => Command::PutPattern { pattern, rules },
        Some(PatternRules { rules, .. }) => Command::PutRule { pattern, rules },
        None => Command::DeleteRule { pattern },
    };
    match view.apply(&command) {
        Outcome::Refused(view::Refusal::NotBootstrapped) => Err(no_shards()),
        Outcome::Refused(why) => Err(Refusal::new(Code::InvalidArgument, why.to_string())),
        Outcome::Done { .. } | Outcome::Added { .. } => Ok(()),
    }
}

fn would_harm(report: Option<RuleReport>) -> Refusal {
    let why = match report {
        Some(RuleReport { impact, effects }) if !effects.is_empty() => {
            let mut harm = effects.to_string();
            if impact.messages > 0 {
                harm += &format!(", and drops stored messages ({})", impact.messages);
            }
            format!(
                "nothing was changed, because this {harm}. Use a narrower pattern, repeat the rules \
                 that should stay, or accept that with `may_drop=true`"
            )
        }
        Some(RuleReport {
            impact: RuleImpact {
                losing, messages, ..
            },
            ..
        }) => format!(
            "nothing was changed, because this would drop stored messages (messages: {messages}, \
             topics: {losing}). Raise the limits, set `inherit` to keep those of less specific \
             patterns, or accept the loss with `may_drop=true`"
        ),
        None => "nothing was changed, because the messages that this would drop could not be \
                 counted. Check `fanfare cluster status` and try again, or accept a loss with \
                 `may_drop=true`"
            .to_owned(),
    };
    Refusal::new(Code::ExpectationFailed, why).field("may_drop")
}
