//! `fanfare backup`: exports topics, their rules and their retained messages as JSON lines for
//! `fanfare restore`.

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_client::{
    Admin, AdminError, PatternRules, Received, RuleLayer, TopicPattern, TopicRow,
};
use fanfare_core::rule::RuleTable;
use serde_json::json;

use crate::args::Backup;
use crate::ask::count;
use crate::connection::RetryingAdmin;
use crate::failure::{Failure, or_usage_error};
use crate::topic::rules_json;
use crate::{connection, output};

pub fn run(args: &Backup) -> Result<(), Failure> {
    let pattern = args.pattern.as_deref().map(str::parse::<TopicPattern>);
    let pattern = or_usage_error("PATTERN", pattern.transpose())?;
    connection::run_admin(&args.connection, async |machine, admin| {
        // An export can take hours, so one lost response must not end it.
        let client = RetryingAdmin {
            admin,
            clock: machine.clock,
            limit: RETRY_TIMEOUT,
        };
        let mut export = Export {
            table: client.call(table).await?,
            ..Export::default()
        };
        if pattern.is_none() {
            export.all_rules()?;
        }
        let mut token = Some(String::new());
        while let Some(page) = token {
            let listed = client.call(async |admin| admin.topic_rows(pattern.as_ref(), &page).await);
            let (rows, next) = listed.await?;
            for row in rows.iter().filter(|row| !row.info.name.is_system()) {
                export.topic(&client, row).await?;
            }
            token = next;
        }
        let (topics, messages) = (
            count(export.topics, "topic"),
            count(export.messages, "message"),
        );
        output::note(&format!("exported {messages} of {topics}"));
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

/// How long a request is retried during an outage.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);

/// Fetches the cluster's pattern rules.
pub async fn table(admin: &Admin) -> Result<RuleTable, AdminError> {
    let mut table = RuleTable::default();
    for (pattern, rules) in admin.patterns().await? {
        // The cluster's table has the same capacity, so every pattern fits.
        let _fits = table.put(pattern, rules);
    }
    Ok(table)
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
    fn all_rules(&mut self) -> Result<(), Failure> {
        let patterns = self.table.patterns().map(|(pattern, _)| pattern.clone());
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

    async fn topic(&mut self, client: &RetryingAdmin, row: &TopicRow) -> Result<(), Failure> {
        let name = &row.info.name;
        self.topics += 1;
        if let Some(pattern) = self.table.pattern_of(name).cloned() {
            self.rules(&pattern)?;
        }
        if row.own != RuleLayer::default() {
            let own = rules_json(&PatternRules::from(row.own.clone()));
            let line = json!({ "type": "topic", "topic": name.as_str(), "own": own });
            output::line(&line.to_string())?;
        }
        let (mut after, head) = (row.info.start.before(), row.info.head);
        while after < head {
            let page = client.call(async |admin| admin.read(name, after, 1_000).await);
            let (items, next) = page.await?;
            if items.is_empty() {
                return Ok(());
            }
            for item in items {
                self.item(&item)?;
            }
            after = next;
        }
        Ok(())
    }

    fn item(&mut self, item: &Received) -> Result<(), Failure> {
        match item {
            Received::Message(_) => self.messages += 1,
            Received::Gap(_) => self.gaps += 1,
            Received::Other(_) => {}
        }
        let mut line = Vec::new();
        item.put(&mut line);
        output::line(&String::from_utf8_lossy(&line))
    }
}
