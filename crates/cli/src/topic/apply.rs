//! `fanfare topic apply`: compares a rules file with the cluster, and makes the changes.

mod plan;

use std::io::Read as _;
use std::path::Path;

use fanfare_client::{Admin, AdminError, Code, RuleChange, Toll};
use fanfare_core::rule::RuleTable;
use fanfare_server::rules_file::{Mistake, RulesFile, Section};

use super::change::{confirm_drop, describe_dropped, dropped, estimate_impact};
use super::{default_layer, retention};
use crate::args::ApplyOptions;
use crate::ask::{count, require_confirmation};
use crate::failure::{Failure, is_refusal, or_usage_error};
use crate::{output, text};
use plan::{Change, Plan};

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
    admin: &Admin,
    source: &Source,
    options: ApplyOptions,
    json: bool,
) -> Result<(), Failure> {
    // A script that failed to generate the file must not delete every rule.
    if options.prune && source.file.rules.is_empty() {
        return Err(Failure::Usage(format!(
            "{} has no `[[rule]]`, so --prune would delete all rules: use `fanfare topic rules --forget` for that",
            source.name
        )));
    }
    let (patterns, defaults) = (
        admin.patterns().await?,
        default_layer::current(admin).await?,
    );
    let policy = match source.file.create {
        Some(_) => Some(admin.create_policy().await?),
        None => None,
    };
    let plan = Plan::new(&source.file, &patterns, &defaults, policy, options.prune);
    if patterns.len() + plan.added() > RuleTable::MAX_ROWS {
        let most = RuleTable::MAX_ROWS;
        let why = format!("the cluster would have more than {most} rules: delete some first");
        return Err(Failure::Usage(why));
    }
    let impact = preview(admin, source, &plan, json).await?;
    let mut table = RuleTable::default();
    table.defaults = source.file.defaults.rules.with(&defaults);
    note_surprises(&plan, &table);
    let changes = count(plan.changes.len() as u64, "change");
    let summary = if plan.changes.is_empty() && source.file.rules.is_empty() {
        format!("no changes: {} has no `[[rule]]`", source.name)
    } else if plan.changes.is_empty() {
        "no changes: the cluster has these rules already".to_owned()
    } else if options.dry_run {
        format!("dry run: {changes} not applied")
    } else {
        let deletes = plan
            .changes
            .iter()
            .any(|change| matches!(change, Change::Delete { .. }));
        if deletes && !options.yes && impact.is_none_or(|impact| impact.messages > 0) {
            require_confirmation("this deletes rules, and may drop messages").await?;
        } else {
            confirm_drop(impact, options.yes).await?;
        }
        let advice = "some changes may have been applied: run the command again to complete them";
        execute(admin, &plan)
            .await
            .inspect_err(|_| output::note(advice))?;
        format!("applied {changes}")
    };
    if json {
        output::note(&summary);
        return Ok(());
    }
    output::line(&summary)
}

/// Has a node check all changes, prints them, and returns their impact if it is known.
async fn preview(
    admin: &Admin,
    source: &Source,
    plan: &Plan<'_>,
    json: bool,
) -> Result<Option<Toll>, Failure> {
    let mut impacts = Vec::new();
    for change in &plan.changes {
        impacts.push(check(admin, source, change).await?);
    }
    let mut total = Toll::default();
    for (change, impact) in plan.changes.iter().zip(&impacts) {
        let (mut object, mut text) = (change.json(), change.text());
        if let Some(impact) = *impact {
            total += impact;
            object["dropped"] = dropped(impact);
            if impact.messages > 0 {
                text += &format!(" (by itself, this drops {})", describe_dropped(impact));
            }
        }
        output::result(json, object, text)?;
    }
    let why = match (
        impacts.iter().any(Option::is_none),
        plan.has_combined_effects(),
    ) {
        (false, false) => return Ok(Some(total)),
        (true, _) => "not every shard could count them",
        (false, true) => "the changes affect each other",
    };
    output::note(&format!(
        "warning: this may drop messages that are not counted above, because {why}"
    ));
    Ok(None)
}

async fn check(
    admin: &Admin,
    source: &Source,
    change: &Change<'_>,
) -> Result<Option<Toll>, Failure> {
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
            let impact = admin.weigh_defaults(&new.rules).await;
            return impact.map(Some).map_err(|error| source.locate(new, error));
        }
        Change::Policy { .. } => return Ok(Some(Toll::default())),
    };
    Ok(estimate_impact(admin, &change).await?)
}

fn note_surprises(plan: &Plan<'_>, table: &RuleTable) {
    for change in &plan.changes {
        if let Change::Put { pattern, new, .. } = change {
            for warning in
                retention::file_warnings(&new.rules, &table.over_defaults(&new.rules.rules))
            {
                output::note(&format!("{pattern}: {warning}"));
            }
        }
    }
    if !plan.kept.is_empty() {
        output::note(&format!(
            "kept, although not in the file (`fanfare topic apply --prune` deletes them): {}",
            plan.kept.join(" ")
        ));
    }
}

async fn execute(admin: &Admin, plan: &Plan<'_>) -> Result<(), AdminError> {
    if let Some(defaults) = &plan.interim_defaults {
        admin.set_defaults(defaults).await?;
    }
    for change in &plan.changes {
        match *change {
            Change::Put { pattern, new, .. } => admin.put_pattern(pattern, &new.rules).await?,
            Change::Delete { pattern, .. } => admin.delete_rule(pattern).await?,
            Change::Defaults { new, .. } => admin.set_defaults(&new.rules).await.map(drop)?,
            Change::Policy { new, .. } => admin.set_create_policy(new).await?,
        }
    }
    // The changes are recorded, so it is not an error if an older node lacks this call.
    drop(admin.await_rules().await);
    Ok(())
}
