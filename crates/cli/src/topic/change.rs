//! Changes that may drop messages: setting or deleting rules, and trimming or deleting a topic. Their
//! impact is reported, and must be confirmed on a terminal.

use fanfare_client::{
    Admin, AdminError, Code, PatternRules, Position, RuleChange, RuleImpact, RuleLayer,
    RuleOptions, RuleReport, TopicName, TopicPattern, TopicRow,
};
use fanfare_core::rule::RuleTable;
use serde_json::{Value, json};

use super::{default_layer, retention, rule, rules_json};
use crate::ask::{confirm, count};
use crate::failure::{Failure, is_refusal};
use crate::output;

/// Sets the rules of a pattern. If it names a topic that has its own rules, sets those instead,
/// because they override patterns.
pub async fn set(
    admin: &Admin,
    pattern: &TopicPattern,
    typed: &PatternRules,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    if let Some(row) = created(admin, pattern).await? {
        if typed.forget_after.is_some() {
            let why = format!(
                "--forget-after: {pattern} was created with its own rules, so it is never forgotten"
            );
            return Err(Failure::Usage(why));
        }
        // Only a pattern can have the other settings, so the topic's name becomes one.
        let mut others = typed.clone();
        others.rules = RuleLayer::default();
        if others != PatternRules::default() {
            let own = typed.rules.with(&row.own);
            set_pattern(admin, pattern, &others, &own, yes, json).await?;
        }
        if typed.rules == RuleLayer::default() {
            return Ok(());
        }
        return own(admin, &row.info.name, &typed.rules, false, yes, json).await;
    }
    set_pattern(admin, pattern, typed, &RuleLayer::default(), yes, json).await
}

/// Sets the rules of a pattern. `own` has the rules that override it, if it names one topic.
async fn set_pattern(
    admin: &Admin,
    pattern: &TopicPattern,
    typed: &PatternRules,
    own: &RuleLayer,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    let mut table = RuleTable::default();
    table.defaults = default_layer::current(admin).await?;
    let existing = admin.patterns().await?;
    for (other, rules) in &existing {
        // The cluster's table has the same capacity, so every pattern fits.
        let _fits = table.put(other.clone(), rules.clone());
    }
    let typed = &with_inheritance(admin, pattern, typed, &table).await?;
    let (rules, from) = typed.merged(pattern, &existing);
    let change = RuleChange::Pattern(pattern.clone(), Some(rules.clone()));
    let report = estimate_impact(admin, &change).await?;
    confirm_harm(report, yes).await?;
    admin.put_pattern(pattern, &rules).await?;
    await_rules(admin).await?;
    if let Some(from) = from {
        output::note(&format!("the other rules are those of `{from}`"));
    }
    let _fits = table.put(pattern.clone(), rules.clone());
    let combined = table.rules_covering(pattern);
    let effective = table.over_defaults(&own.with(&combined.rules));
    retention::warn(&typed.rules, &effective);
    retention::warn_about_pattern(typed, &combined, &effective);
    print_result(report, &rule(pattern, &rules, json), json)
}

/// Adds `inherit` to the rules of a new pattern that would otherwise hide the rules of another one.
async fn with_inheritance(
    admin: &Admin,
    pattern: &TopicPattern,
    typed: &PatternRules,
    table: &RuleTable,
) -> Result<PatternRules, AdminError> {
    let is_new = table.rows().iter().all(|(have, _)| have != pattern);
    let is_open = is_new && typed.inherit.is_none();
    let Some(hidden) = table.hidden_by(pattern).filter(|_| is_open) else {
        return Ok(typed.clone());
    };
    let mut inheriting = typed.clone();
    inheriting.inherit = Some(true);
    let dry_run = RuleOptions::default().dry_run();
    match admin
        .change_pattern(pattern, Some(&inheriting), dry_run)
        .await
    {
        Ok(_) => {
            output::note(&format!(
                "each topic inherits the other rules from less specific patterns, such as `{hidden}`"
            ));
            Ok(inheriting)
        }
        Err(AdminError::Refused(why))
            if why.problem.code.as_str() == "unsupported"
                || why.problem.field.as_deref() == Some("inherit") =>
        {
            output::note(&format!(
                "warning: the rules of `{hidden}` will no longer apply to the topics of `{pattern}`. Inheriting \
                 them needs feature level 11: see `fanfare cluster upgrade`"
            ));
            Ok(typed.clone())
        }
        Err(error) => Err(error),
    }
}

/// Deletes the rules of a pattern or, if there is no such pattern, a topic's own rules.
pub async fn forget(
    admin: &Admin,
    pattern: &TopicPattern,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    let existing = admin.patterns().await?;
    let there = existing.iter().any(|(have, _)| have == pattern);
    if !there && let Some(row) = created(admin, pattern).await? {
        let none = RuleLayer::default();
        return own(admin, &row.info.name, &none, true, yes, json).await;
    }
    let report = estimate_impact(admin, &RuleChange::Pattern(pattern.clone(), None)).await?;
    confirm_harm(report, yes).await?;
    admin.delete_rule(pattern).await?;
    await_rules(admin).await?;
    let line = match json {
        true => rule(pattern, &PatternRules::default(), json),
        false => format!("{pattern}: no rules of its own"),
    };
    print_result(report, &line, json)
}

/// Removes a topic's messages up to and including a position.
pub async fn trim(
    admin: &Admin,
    name: &TopicName,
    through: Position,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    // They are not counted, because the permission `delete` does not allow describing the topic.
    let act = format!("this drops all messages of {name} up to and including {through}");
    confirm(&act, yes).await?;
    admin.trim(name, through).await?;
    let line = json!({ "topic": name.as_str(), "through": through.to_string(), "deleted": true });
    output::result(json, line, format!("{name} trimmed through {through}"))
}

/// Deletes a topic.
pub async fn delete(admin: &Admin, name: &TopicName, yes: bool, json: bool) -> Result<(), Failure> {
    // An ephemeral topic may not be found here, and can still be deleted.
    let held = optional(admin.topic_row(name).await)?;
    let messages = held.as_ref().map_or(0, TopicRow::retained);
    let impact = RuleImpact {
        topics: 1,
        losing: u64::from(messages > 0),
        messages,
        ..RuleImpact::default()
    };
    let values = held.map_or(0, |row| row.values);
    if values > 0 {
        let (values, dropped) = (count(values, "value"), describe_dropped(impact));
        confirm(&format!("this drops {values} and {dropped}"), yes).await?;
    } else {
        confirm_harm(Some(impact.into()), yes).await?;
    }
    admin.delete(name, None).await?;
    if json {
        let line = json!({ "name": name.as_str(), "deleted": true, "dropped": dropped(impact) });
        return output::line(&line.to_string());
    }
    if messages > 0 {
        output::note(&format!("dropped {}", count(messages, "message")));
    }
    if values > 0 {
        output::note(&format!("dropped {}", count(values, "value")));
    }
    output::line(&format!("{name} deleted"))
}

async fn own(
    admin: &Admin,
    name: &TopicName,
    rules: &RuleLayer,
    whole: bool,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    let change = RuleChange::Own {
        topic: name.clone(),
        own: rules.clone(),
        whole,
    };
    let report = estimate_impact(admin, &change).await?;
    confirm_harm(report, yes).await?;
    let row = admin.set_rules(name, rules, whole).await?;
    retention::warn(rules, &row.info.rules);
    let rules = PatternRules::from(row.own);
    let line = match json {
        true => json!({ "topic": name.as_str(), "rules": rules_json(&rules) }).to_string(),
        false if rules == PatternRules::default() => format!("{name}: no rules of its own"),
        false => format!("{name}: {rules}"),
    };
    print_result(report, &line, json)
}

/// Returns the topic that a pattern names, if that topic was created with its own rules.
async fn created(admin: &Admin, pattern: &TopicPattern) -> Result<Option<TopicRow>, AdminError> {
    let Some(name) = pattern.topic() else {
        return Ok(None);
    };
    let row = optional(admin.topic_row(&name).await)?;
    Ok(row.filter(|row| row.own != RuleLayer::default()))
}

/// Waits until all shards use the current rules, unless the node is too old to tell.
pub async fn await_rules(admin: &Admin) -> Result<(), AdminError> {
    match admin.await_rules().await {
        Err(AdminError::Refused(why)) if why.problem.code.as_str() == "unsupported" => Ok(()),
        result => result,
    }
}

/// Converts a `topic_not_found` error into `None`.
pub fn optional(result: Result<TopicRow, AdminError>) -> Result<Option<TopicRow>, AdminError> {
    match result {
        Ok(row) => Ok(Some(row)),
        Err(error) if is_refusal(&error, Code::TopicNotFound) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Estimates the impact of a change. Returns `None` if it is unknown, because a node runs an older
/// release or a shard has no leader.
pub(super) async fn estimate_impact(
    admin: &Admin,
    change: &RuleChange,
) -> Result<Option<RuleReport>, AdminError> {
    match admin.preview_rules(change).await {
        Ok(report) => Ok(Some(report)),
        Err(error @ AdminError::Unreachable(_)) => Err(error),
        // If the rules are invalid, the change itself will report that.
        Err(AdminError::Refused(_) | AdminError::NoAnswer(_)) => Ok(None),
    }
}

pub(super) async fn confirm_harm(report: Option<RuleReport>, yes: bool) -> Result<(), Failure> {
    match report {
        Some(report) if report.is_harmless() => Ok(()),
        Some(report) => confirm(&format!("this {}", describe_harm(report)), yes).await,
        None => confirm("no node can report how many messages this drops", yes).await,
    }
}

/// Formats what a change does for good, such as `drops 3 messages of 1 topic`.
pub(super) fn describe_harm(RuleReport { impact, effects }: RuleReport) -> String {
    match (impact.messages, effects.is_empty()) {
        (_, true) => format!("drops {}", describe_dropped(impact)),
        (0, false) => effects.to_string(),
        (_, false) => format!("drops {}, and {effects}", describe_dropped(impact)),
    }
}

/// Notes what a change has done for good.
pub(super) fn note_harm(RuleReport { impact, effects }: RuleReport) {
    if impact.messages > 0 {
        output::note(&format!("dropped {}", describe_dropped(impact)));
    }
    if !effects.is_empty() {
        output::note(&format!("warning: this {effects}"));
    }
}

/// Adds the members `dropped` and `effects` to a line of JSON.
pub(super) fn add_harm(line: &mut Value, report: RuleReport) {
    line["dropped"] = dropped(report.impact);
    if !report.effects.is_empty() {
        line["effects"] = json!(report.effects.by_name());
    }
}

/// Formats the dropped messages, such as `3 messages of 1 topic`.
pub fn describe_dropped(impact: RuleImpact) -> String {
    let (messages, topics) = (
        count(impact.messages, "message"),
        count(impact.losing, "topic"),
    );
    format!("{messages} of {topics}")
}

fn dropped(impact: RuleImpact) -> Value {
    json!({ "topics": impact.losing, "messages": impact.messages })
}

/// Prints the new rules and the impact of the change.
fn print_result(report: Option<RuleReport>, line: &str, json: bool) -> Result<(), Failure> {
    let Some(report @ RuleReport { impact, .. }) = report else {
        output::note("no node could report how many topics and messages this affects");
        return output::line(line);
    };
    if json {
        let mut line: Value = serde_json::from_str(line).unwrap_or_default();
        line["topics"] = json!(impact.topics);
        line["others"] = json!(impact.others);
        add_harm(&mut line, report);
        return output::line(&line.to_string());
    }
    output::note(&match (impact.topics, impact.others) {
        (0, 0) => "no topic matches yet: the rules will apply to new ones".to_owned(),
        (topics, 0) => format!("applies to {}", count(topics, "topic")),
        (topics, others) => format!(
            "applies to {}. Other rules take precedence for {}: the topic's own (change them with `fanfare topic \
             set NAME`), or those of a more specific pattern (see `fanfare topic rules`)",
            count(topics, "topic"),
            count(others, "topic")
        ),
    });
    note_harm(report);
    output::line(line)
}
