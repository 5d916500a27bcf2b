//! `fanfare topic apply`: compares a rules file with the cluster, and makes the changes.

mod loss;
mod plan;
mod quotas;

use std::io::Read as _;
use std::path::Path;

use fanfare_client::{Admin, AdminError, Code, RuleChange, RuleReport};
use fanfare_core::rule::RuleTable;
use fanfare_server::rules_file::{Mistake, RulesFile, Section};

use super::change::{add_harm, await_rules, describe_harm, estimate_impact};
use super::{default_layer, retention};
use crate::args::ApplyOptions;
use crate::ask::{count, require_confirmation};
use crate::connection::RetryingAdmin;
use crate::failure::{Failure, is_refusal, or_usage_error};
use crate::{output, quota, text};
use plan::{Change, Plan};
use quotas::QuotaPlan;

/// A rules file, with its name for error messages.
pub struct Source {
    name: String,
    file: RulesFile,
}

impl Source {
    /// Reads and checks a file, without contacting a node.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let (name, text) = if path == Path::new("-") {
            let mut bytes = Vec::new();
            std::io::stdin().read_to_end(&mut bytes)?;
            let text = fanfare_server::text::read(&bytes);
            (
                "standard input".to_owned(),
                text.map_err(|why| why.to_string()),
            )
        } else {
            (path.display().to_string(), text::file(path))
        };
        let file = RulesFile::parse(&or_usage_error(&name, text)?);
        let file = file.map_err(|found| mistakes(&name, &found))?;
        Ok(Self { name, file })
    }

    /// Reports a node's refusal of a rule at the line of that rule.
    fn locate<T>(&self, section: &Section<T>, error: AdminError) -> Failure {
        match &error {
            AdminError::Refused(why) if is_refusal(&error, Code::InvalidArgument) => {
                let line = section.line_of(why.problem.field.as_deref().unwrap_or_default());
                mistakes(&self.name, &[(line, why.problem.detail.clone())])
            }
            AdminError::Refused(_) | AdminError::NoAnswer(_) | AdminError::Unreachable(_) => {
                error.into()
            }
        }
    }
}

fn mistakes(name: &str, found: &[Mistake]) -> Failure {
    let lines = found
        .iter()
        .map(|(line, why)| format!("{name}, line {line}: {why}"));
    Failure::Usage(lines.collect::<Vec<_>>().join("\n"))
}

pub async fn run(
    client: &RetryingAdmin,
    source: &Source,
    options: ApplyOptions,
    json: bool,
) -> Result<(), Failure> {
    // A script that failed to generate the file must not delete every rule.
    let (has_rules, has_quotas) = (
        !source.file.rules.is_empty(),
        !source.file.quotas.is_empty(),
    );
    if options.prune && !has_rules && !has_quotas {
        return Err(Failure::Usage(format!(
            "{} has no `[[rule]]`, so --prune would delete all rules: use `fanfare topic rules --forget` for that",
            source.name
        )));
    }
    let admin = &client.admin;
    let (patterns, defaults) = (
        admin.patterns().await?,
        default_layer::current(admin).await?,
    );
    let policy = match source.file.create {
        Some(_) => Some(admin.create_policy().await?),
        None => None,
    };
    let prunes_rules = options.prune && has_rules;
    let plan = Plan::new(&source.file, &patterns, &defaults, policy, prunes_rules);
    // A file without quotas leaves them to the API, even with --prune.
    let mut quotas = QuotaPlan::default();
    if has_quotas {
        let planned = QuotaPlan::new(&source.file, &quota::current(admin).await?, options.prune);
        quotas = planned.map_err(|mistake| mistakes(&source.name, &[mistake]))?;
    }
    if patterns.len() + plan.added() > RuleTable::MAX_ROWS {
        let most = RuleTable::MAX_ROWS;
        let why = format!("the cluster would have more than {most} rules: delete some first");
        return Err(Failure::Usage(why));
    }
    let table = plan.table_after(&patterns, &defaults);
    let sum = preview(client, source, &plan, json).await?;
    for change in &quotas.changes {
        output::result(json, change.json(), change.text())?;
    }
    let mut impact = sum.filter(|_| !plan.has_combined_effects());
    let is_known = impact.is_some_and(|sum| loss::is_conclusive(sum, plan.changes.len()));
    // A full table has no room for the pattern with which a topic is weighed.
    if !is_known && patterns.len() < RuleTable::MAX_ROWS {
        impact = loss::count(client, &table).await.or(impact);
    }
    let loss = match impact {
        Some(impact) if impact.is_harmless() => None,
        Some(impact) => Some(format!("this {}", describe_harm(impact))),
        None => Some("this may drop messages that could not be counted".to_owned()),
    };
    // A node cannot weigh the policy, which decides whether topics are forgotten at all.
    let policy_harm = plan
        .lets_values_expire(&table)
        .then(|| "this may let the values of topics that have ended expire".to_owned());
    let loss = loss
        .into_iter()
        .chain(policy_harm)
        .reduce(|one, other| format!("{one}, and {other}"));
    note_surprises(&plan, &table);
    if !plan.kept.is_empty() && (has_rules || !has_quotas) {
        note_kept(&plan.kept.join(" "));
    }
    if quotas.kept > 0 {
        note_kept(&count(quotas.kept as u64, "quota"));
    }
    match loss {
        Some(loss) if options.yes || options.dry_run => output::note(&format!("warning: {loss}")),
        Some(loss) => require_confirmation(&loss).await?,
        None if sum.is_some_and(|sum| sum.impact.messages > 0) => {
            output::note("together, the changes drop no messages");
        }
        None if sum.is_some_and(|sum| !sum.is_harmless()) => {
            output::note("together, the changes have no such effects");
        }
        None => {}
    }
    let total = plan.changes.len() + quotas.changes.len();
    let changes = count(total as u64, "change");
    let summary = if total == 0 && !has_rules && !has_quotas {
        format!("no changes: {} has no `[[rule]]`", source.name)
    } else if total == 0 {
        "no changes: the cluster has these rules already".to_owned()
    } else if options.dry_run {
        format!("dry run: {changes} not applied")
    } else {
        let advice = "some changes may have been applied: run the command again to complete them";
        execute(admin, &plan, &quotas)
            .await
            .inspect_err(|_| output::note(advice))?;
        format!("applied {changes}")
    };
    // Without changes, this may repeat a run whose rules have not reached all shards.
    if !options.dry_run {
        await_rules(admin).await?;
    }
    if json {
        output::note(&summary);
        return Ok(());
    }
    output::line(&summary)
}

/// Has a node check all changes, prints them, and returns the sum of their impacts if it is known.
async fn preview(
    client: &RetryingAdmin,
    source: &Source,
    plan: &Plan<'_>,
    json: bool,
) -> Result<Option<RuleReport>, Failure> {
    let mut impacts = Vec::new();
    for change in &plan.changes {
        impacts.push(check(client, source, change).await?);
    }
    let mut total = RuleReport::default();
    for (change, impact) in plan.changes.iter().zip(&impacts) {
        let (mut object, mut text) = (change.json(), change.text());
        if let Some(impact) = *impact {
            total += impact;
            add_harm(&mut object, impact);
            if !impact.is_harmless() {
                text += &format!(" (by itself, this {})", describe_harm(impact));
            }
        }
        output::result(json, object, text)?;
    }
    Ok(impacts.iter().all(Option::is_some).then_some(total))
}

async fn check(
    client: &RetryingAdmin,
    source: &Source,
    change: &Change<'_>,
) -> Result<Option<RuleReport>, Failure> {
    let admin = &client.admin;
    let change = match *change {
        Change::Put { pattern, new, .. } => {
            match admin.check_pattern(pattern, &new.rules).await {
                // An older node checks the rules only when they are set.
                Err(AdminError::Refused(why)) if why.problem.code.as_str() == "unsupported" => {}
                checked => checked.map_err(|error| source.locate(new, error))?,
            }
            RuleChange::Pattern(pattern.clone(), Some(new.rules.clone()))
        }
        Change::Delete { pattern, .. } => RuleChange::Pattern(pattern.clone(), None),
        Change::Defaults { new, .. } => {
            let weigh = async |admin: &Admin| admin.preview_defaults(&new.rules).await;
            let impact = client.call(weigh).await;
            return impact.map(Some).map_err(|error| source.locate(new, error));
        }
        Change::Policy { .. } => return Ok(Some(RuleReport::default())),
    };
    Ok(estimate_impact(admin, &change).await?)
}

fn note_surprises(plan: &Plan<'_>, table: &RuleTable) {
    for change in &plan.changes {
        if let Change::Put { pattern, new, .. } = change {
            let effective = table.over_defaults(&table.rules_covering(pattern).rules);
            for warning in retention::file_warnings(&new.rules, &effective) {
                output::note(&format!("{pattern}: {warning}"));
            }
        }
    }
}

fn note_kept(what: &str) {
    output::note(&format!(
        "kept, although not in the file (`fanfare topic apply --prune` deletes them): {what}"
    ));
}

async fn execute(admin: &Admin, plan: &Plan<'_>, quotas: &QuotaPlan) -> Result<(), AdminError> {
    // Quotas come first, so that nothing changes in a cluster whose feature level lacks them.
    quotas.execute(admin).await?;
    if let Some(defaults) = &plan.interim_defaults {
        admin.set_defaults(defaults).await?;
    }
    for (pattern, rules) in plan.pattern_steps() {
        match rules {
            Some(rules) => admin.put_pattern(pattern, &rules).await?,
            None => admin.delete_rule(pattern).await?,
        }
    }
    for change in &plan.changes {
        match *change {
            Change::Put { .. } | Change::Delete { .. } => {}
            Change::Defaults { new, .. } => admin.set_defaults(&new.rules).await.map(drop)?,
            Change::Policy { new, .. } => admin.set_create_policy(new).await?,
        }
    }
    Ok(())
}
