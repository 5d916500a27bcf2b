//! `fanfare backup`: exports topics, their rules, their retained messages and their quotas as JSON
//! lines for `fanfare restore`.

use std::collections::BTreeSet;

use fanfare_client::{
    Admin, AdminError, PatternRules, Quota, Received, RuleLayer, TopicPattern, TopicRow,
};
use fanfare_core::rule::{CreatePolicy, RuleTable};
use fanfare_server::admin_json;
use serde_json::json;

use crate::args::Backup;
use crate::ask::count;
use crate::failure::{Failure, or_usage_error};
use crate::progress::Progress;
use crate::scan::{self, Page, Topics};
use crate::topic::{default_layer, defaults, rules_json};
use crate::{connection, output, quota};

pub fn run(args: &Backup) -> Result<(), Failure> {
    let pattern = args.pattern.as_deref().map(crate::pattern::parse);
    let pattern = or_usage_error("PATTERN", pattern.transpose())?;
    connection::run_admin(&args.connection, async |machine, admin| {
        let client = scan::client(machine, admin);
        let mut export = Export {
            table: client.call(table).await?,
            ..Export::default()
        };
        let quotas = client.call(quota::current).await?;
        export.defaults()?;
        if pattern.is_none() {
            export.policy()?;
        }
        export.all_rules(pattern.as_ref())?;
        let mut progress = Progress::start(&client.clock);
        let mut topics = Topics::new(&client, pattern.as_ref());
        while let Some(rows) = topics.next_page().await? {
            let write = async |page: Page<'_>| {
                export.page(&page)?;
                progress.update(|| export.describe());
                Ok(())
            };
            scan::for_each_page(&client, &rows, write).await?;
        }
        write_quotas(&quotas, pattern.as_ref())?;
        output::note(&export.describe());
        let named = pattern.as_ref().and_then(TopicPattern::topic);
        if let (0, Some(name)) = (export.topics, named) {
            return Err(Failure::Unsuccessful(format!(
                "there is no topic {name}. To export everything to a file of that name: `fanfare backup >{name}`"
            )));
        }
        if export.gaps > 0 {
            let gaps = count(export.gaps, "gap");
            output::note(&format!("{gaps}: messages expired during the export"));
        }
        Ok(())
    })
}

/// Fetches the cluster's defaults, create policy and pattern rules.
pub async fn table(admin: &Admin) -> Result<RuleTable, AdminError> {
    let mut table = RuleTable::default();
    table.defaults = default_layer::current(admin).await?;
    table.create = match admin.create_policy().await {
        // Older releases lack this call, and cannot change the policy.
        Err(AdminError::Refused(why)) if why.problem.code.as_str() == "unsupported" => {
            CreatePolicy::OnUse
        }
        policy => policy?,
    };
    for (pattern, rules) in admin.patterns().await? {
        // The cluster's table has the same capacity, so every pattern fits.
        let _fits = table.put(pattern, rules);
    }
    Ok(table)
}

/// Writes the quotas that can apply to the exported topics. They come last, because the restore of
/// an older release stops at a type of line that it does not know.
fn write_quotas(quotas: &[Quota], pattern: Option<&TopicPattern>) -> Result<(), Failure> {
    let applies = |quota: &&Quota| pattern.is_none_or(|only| only.overlaps(quota.pattern.topics()));
    output::lines(quotas.iter().filter(applies).map(|quota| {
        let limits = admin_json::limits(&quota.limits);
        json!({ "type": "quota", "pattern": quota.pattern.as_str(), "limits": limits })
    }))
}

/// The state of a running export.
#[derive(Default)]
struct Export {
    table: RuleTable,
    /// Patterns whose rules have already been written.
    written: BTreeSet<TopicPattern>,
    topics: u64,
    messages: u64,
    gaps: u64,
}

impl Export {
    /// Writes the defaults if an operator has changed them. Other backups stay readable for older
    /// releases, which do not know this type of line.
    fn defaults(&self) -> Result<(), Failure> {
        if !defaults::are_changed(&self.table.defaults) {
            return Ok(());
        }
        let rules = rules_json(&self.table.defaults.clone().into());
        output::line(&json!({ "type": "defaults", "rules": rules }).to_string())
    }

    /// Writes the create policy. Like the defaults, it is omitted unless it was changed.
    fn policy(&self) -> Result<(), Failure> {
        if self.table.create == CreatePolicy::OnUse {
            return Ok(());
        }
        let line = json!({ "type": "policy", "create": self.table.create.as_str() });
        output::line(&line.to_string())
    }

    /// Writes the rules that overlap `only`. Those without a stored topic decide the class of new ones.
    fn all_rules(&mut self, only: Option<&TopicPattern>) -> Result<(), Failure> {
        let patterns = self.table.patterns().map(|(pattern, _)| pattern.clone());
        let patterns = patterns.filter(|pattern| only.is_none_or(|only| only.overlaps(pattern)));
        let patterns: Vec<TopicPattern> = patterns.collect();
        patterns.iter().try_for_each(|pattern| self.rules(pattern))
    }

    fn rules(&mut self, pattern: &TopicPattern) -> Result<(), Failure> {
        if !self.written.insert(pattern.clone()) {
            return Ok(());
        }
        let mut existing = self.table.patterns();
        let Some((_, rules)) = existing.find(|(have, _)| *have == pattern) else {
            return Ok(());
        };
        let line =
            json!({ "type": "rules", "pattern": pattern.as_str(), "rules": rules_json(&rules) });
        output::line(&line.to_string())
    }

    /// Writes the rules that apply to a topic.
    fn topic(&mut self, row: &TopicRow) -> Result<(), Failure> {
        let name = &row.info.name;
        self.topics += 1;
        let patterns = Vec::from_iter(self.table.patterns_of(name).cloned());
        // A pattern that inherits is incomplete until the less specific ones are restored.
        for pattern in patterns.iter().rev() {
            self.rules(pattern)?;
        }
        // Under the explicit policy, clients cannot use even an empty topic unless it is restored.
        if row.own != RuleLayer::default() || self.table.create == CreatePolicy::Explicit {
            let own = rules_json(&PatternRules::from(row.own.clone()));
            let line = json!({ "type": "topic", "topic": name.as_str(), "own": own });
            output::line(&line.to_string())?;
        }
        Ok(())
    }

    fn page(&mut self, page: &Page<'_>) -> Result<(), Failure> {
        if page.is_first {
            self.topic(page.row)?;
        }
        let mut lines = Vec::new();
        for item in &page.items {
            match item {
                Received::Message(_) => self.messages += 1,
                // The gap stays in the backup, so that every position is accounted for.
                Received::Gap(gap) => self.gaps += u64::from(!gap.reason.is_deleted()),
                Received::Other(_) => {}
            }
            item.put(&mut lines);
            lines.push(b'\n');
        }
        match lines.strip_suffix(b"\n") {
            Some(lines) => output::line(&String::from_utf8_lossy(lines)),
            None => Ok(()),
        }
    }

    fn describe(&self) -> String {
        let messages = count(self.messages, "message");
        format!("exported {messages} of {}", count(self.topics, "topic"))
    }
}
