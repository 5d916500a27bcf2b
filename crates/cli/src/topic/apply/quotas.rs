//! The changes that give a cluster the quotas of a file.

use std::collections::BTreeSet;

use fanfare_client::{Admin, AdminError, QuotaChange};
use fanfare_core::quota::{BadQuota, Quota, QuotaLimits, QuotaTable, TenantPattern};
use fanfare_server::admin_json;
use fanfare_server::rules_file::{Mistake, RulesFile};
use serde_json::{Value, json};

#[derive(Default)]
pub struct QuotaPlan {
    /// In the order in which they are made.
    pub changes: Vec<QuotaStep>,
    /// The number of quotas that stay although they are not in the file.
    pub kept: usize,
}

/// The limits of a pattern before and after a change. `None` means that it has no quota.
pub struct QuotaStep {
    pattern: TenantPattern,
    old: Option<QuotaLimits>,
    new: Option<QuotaLimits>,
    line: usize,
}

impl QuotaPlan {
    /// Compares a file with the cluster's quotas. Fails if the file's would not fit among those
    /// that stay.
    pub fn new(file: &RulesFile, current: &[Quota], prune: bool) -> Result<Self, Mistake> {
        let table = QuotaTable::from_iter(current.iter().cloned());
        let mut changes = Vec::new();
        for (pattern, section) in &file.quotas {
            let (old, new) = (table.get(pattern), Some(section.rules));
            if old != new {
                changes.push(QuotaStep {
                    pattern: pattern.clone(),
                    old,
                    new,
                    line: section.line_of("pattern"),
                });
            }
        }
        // An exception is set before the wider quota, and is deleted after it. Otherwise its tenant
        // could be refused in between.
        changes.sort_by(|a, b| b.pattern.topics().cmp_specific(a.pattern.topics()));
        let listed = BTreeSet::from_iter(file.quotas.iter().map(|(pattern, _)| pattern));
        let (puts, mut kept) = (changes.len(), 0);
        for quota in current {
            if listed.contains(&quota.pattern) {
                continue;
            }
            if !prune {
                kept += 1;
                continue;
            }
            changes.push(QuotaStep {
                pattern: quota.pattern.clone(),
                old: Some(quota.limits),
                new: None,
                line: 0,
            });
        }
        if try_out(&changes, table.clone()).is_err() {
            // The deletions may make room, or remove the patterns in which new ones would nest.
            changes.rotate_left(puts);
            try_out(&changes, table)?;
        }
        Ok(Self { changes, kept })
    }

    pub async fn execute(&self, admin: &Admin) -> Result<(), AdminError> {
        for step in &self.changes {
            if let Some(limits) = step.new {
                let change = QuotaChange::new(step.pattern.clone(), limits);
                admin.put_quota(&change).await?;
            } else {
                admin.delete_quota(&step.pattern).await?;
            }
        }
        Ok(())
    }
}

/// Makes the changes in a copy of the cluster's table.
fn try_out(changes: &[QuotaStep], mut table: QuotaTable) -> Result<(), Mistake> {
    for step in changes {
        let Some(limits) = step.new else {
            table.remove(&step.pattern);
            continue;
        };
        let mistake = |why: BadQuota| {
            let advice = "--prune deletes the cluster's quotas that are not in the file";
            (step.line, format!("{why} ({advice})"))
        };
        let pattern = step.pattern.clone();
        table.put(Quota { pattern, limits }).map_err(mistake)?;
    }
    Ok(())
}

impl QuotaStep {
    pub fn json(&self) -> Value {
        let [old, new] = [self.old, self.new].map(|side| side.as_ref().map(admin_json::limits));
        json!({ "change": "quota", "pattern": self.pattern.as_str(), "old": old, "new": new })
    }

    /// Formats the change like `~ quota t.*.>: bytes 1 GiB -> bytes 2 GiB`.
    pub fn text(&self) -> String {
        let sign = match (self.old, self.new) {
            (None, _) => '+',
            (_, None) => '-',
            (Some(_), Some(_)) => '~',
        };
        let sides = self.old.iter().chain(&self.new).map(ToString::to_string);
        let limits = Vec::from_iter(sides).join(" -> ");
        format!("{sign} quota {}: {limits}", self.pattern)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(file: &str, current: &[&str], prune: bool) -> Result<Vec<String>, Mistake> {
        let quota = |pattern: &&str| Quota {
            pattern: pattern.parse().unwrap(),
            limits: QuotaLimits::default(),
        };
        let current = Vec::from_iter(current.iter().map(quota));
        let plan = QuotaPlan::new(&RulesFile::parse(file).unwrap(), &current, prune)?;
        Ok(plan.changes.iter().map(QuotaStep::text).collect())
    }

    #[test]
    fn an_exception_is_set_before_the_wider_quota() {
        let file =
            "quota = [{ pattern = 't.*.>', rate = 5 }, { pattern = 't.big.>', rate = 'off' }]";
        let expected = [
            "+ quota t.big.>: rate off",
            "~ quota t.*.>: no limits -> rate 5",
            "- quota t.old.>: no limits",
        ];
        assert_eq!(plan(file, &["t.*.>", "t.old.>"], true).unwrap(), expected);
    }

    #[test]
    fn a_quota_in_which_a_new_one_would_nest_has_to_be_pruned_first() {
        let file = "[[quota]]\npattern = 't.*.>'";
        let (line, why) = plan(file, &["t.>"], false).unwrap_err();
        assert!(line == 2 && why.contains("`t.>`"), "{line}: {why}");
        let expected = ["- quota t.>: no limits", "+ quota t.*.>: no limits"];
        assert_eq!(plan(file, &["t.>"], true).unwrap(), expected);
    }
}
