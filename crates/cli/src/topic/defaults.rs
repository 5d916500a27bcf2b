//! `fanfare topic defaults`: shows or changes the rules of durable topics below all patterns.

use fanfare_client::{Admin, AdminError, Code, PatternRules, RuleLayer, Rules};
use fanfare_core::rule::RuleTable;
use serde_json::json;

use super::change::{add_harm, await_rules, confirm_harm, describe_dropped, note_harm};
use super::default_layer::without_class;
use super::{retention, rules_json};
use crate::ask::count;
use crate::connection::RetryingAdmin;
use crate::failure::{Failure, is_refusal};
use crate::output;

pub async fn run(admin: &Admin, typed: &RuleLayer, yes: bool, json: bool) -> Result<(), Failure> {
    // This comes first for a change too, because it says so if the node is too old.
    let current = admin.defaults().await?;
    if *typed == RuleLayer::default() {
        let rules = PatternRules::from(without_class(current.to_layer()));
        let line = json!({ "rules": rules_json(&rules) });
        return output::result(json, line, format!("defaults: {rules}"));
    }
    let report = match admin.preview_defaults(typed).await {
        Ok(report) => Some(report),
        Err(error @ AdminError::Unreachable(_)) => return Err(error.into()),
        Err(error) if is_refusal(&error, Code::InvalidArgument) => return Err(error.into()),
        // A shard may have no leader.
        Err(AdminError::Refused(_) | AdminError::NoAnswer(_)) => None,
    };
    confirm_harm(report, yes).await?;
    let rules = admin.set_defaults(typed).await?;
    await_rules(admin).await?;
    retention::warn(typed, &rules);
    let rules = PatternRules::from(without_class(rules.to_layer()));
    let mut line = json!({ "rules": rules_json(&rules) });
    match report {
        Some(report) if json => {
            line["topics"] = json!(report.impact.topics);
            line["others"] = json!(report.impact.others);
            add_harm(&mut line, report);
        }
        Some(report) => {
            let topics = count(report.impact.topics, "existing topic");
            output::note(&format!("changes the rules of {topics}"));
            note_harm(report);
        }
        None => output::note("no node could report how many topics and messages this affects"),
    }
    output::result(json, line, format!("defaults: {rules}"))
}

/// Returns true unless the defaults are those of a new or of an upgraded cluster.
pub fn are_changed(defaults: &RuleLayer) -> bool {
    let built_in = Rules::default();
    let rules = defaults.over(&built_in);
    rules != built_in && rules != RuleTable::initial_defaults().over(&built_in)
}

/// Restores the defaults of a backup, unless that would drop messages or undo an operator's change.
pub async fn restore(
    client: &RetryingAdmin,
    current: &mut RuleLayer,
    saved: RuleLayer,
) -> Result<(), AdminError> {
    if *current == saved {
        return Ok(());
    }
    let report = client.call(async |admin| admin.preview_defaults(&saved).await);
    let obstacle = match report.await {
        _ if are_changed(current) => "this cluster has its own".to_owned(),
        Ok(report) if report.impact.messages > 0 => {
            format!("they drop {}", describe_dropped(report.impact))
        }
        Ok(report) if !report.is_harmless() => format!("that {}", report.effects),
        Ok(_) => {
            let set = client.call(async |admin| admin.set_defaults(&saved).await);
            *current = without_class(set.await?.to_layer());
            return Ok(());
        }
        Err(AdminError::Refused(why)) => why.to_string(),
        Err(error) => return Err(error),
    };
    output::note(&format!(
        "the defaults ({}) are not restored: {obstacle}. To set them, use `fanfare topic defaults`",
        PatternRules::from(saved)
    ));
    Ok(())
}
