//! `fanfare export`: exports topics with their rules, values, retained messages, ends and quotas as
//! JSON lines for `fanfare import`.

pub mod contents;
pub mod marker;

use std::collections::BTreeMap;

use fanfare_client::{
    Admin, AdminError, Class, PatternRules, Quota, Received, RuleLayer, TopicPattern, TopicRow,
};
use fanfare_core::rule::{CreatePolicy, RuleTable, StateRule};
use fanfare_server::admin_json;
use serde_json::{Value, json};

use crate::args::Export;
use crate::ask::count;
use crate::failure::{Failure, or_usage_error};
use crate::missing::MissingShards;
use crate::progress::Progress;
use crate::scan::{self, Page, Topics};
use crate::topic::{default_layer, defaults, rules_json};
use crate::{connection, output, quota};
use contents::{Contents, Exported};
use marker::Marker;

/// The state of a cluster that no export has. Both commands print this.
pub const LACKS: &str =
    "an export lacks API keys, revocations, hooks, push devices and idempotency keys";

pub fn run(args: &Export) -> Result<(), Failure> {
    let pattern = args.pattern.as_deref().map(crate::pattern::parse);
    let pattern = or_usage_error("PATTERN", pattern.transpose())?;
    connection::run_admin(&args.connection, async |machine, admin| {
        let client = scan::client(machine, admin);
        let mut export = Exporter {
            table: client.call(table).await?,
            ..Exporter::default()
        };
        Box::pin(check_loaded(&client.admin, pattern.as_ref())).await?;
        let quotas = client.call(quota::current).await?;
        export.defaults()?;
        if pattern.is_none() {
            export.policy()?;
        }
        export.rules(pattern.as_ref())?;
        let mut progress = Progress::start(&client.clock);
        let mut topics =
            Topics::new(&client, pattern.as_ref()).without_missing(&MissingShards::default());
        while let Some(rows) = topics.next_page().await? {
            let write = async |page: Page<'_>| {
                export.page(page)?;
                progress.update(|| export.describe());
                Ok(())
            };
            scan::for_each_page(&client, &rows, write).await?;
        }
        let named = pattern.as_ref().and_then(TopicPattern::topic);
        if let (0, Some(name)) = (export.topics, named) {
            return Err(Failure::Unsuccessful(format!(
                "there is no topic {name}. To export everything to a file of that name: `fanfare export >{name}`"
            )));
        }
        export.quotas(&quotas, pattern.as_ref())?;
        let missing = topics.missing();
        export.end(&missing)?;
        output::note(&export.describe());
        for (reason, gaps) in &export.gaps {
            output::note(&format!(
                "warning: the export has {} with the reason `{reason}`, whose messages the cluster \
                 no longer has",
                count(*gaps, "gap")
            ));
        }
        if export.without_rule > 0 {
            output::note(&format!(
                "warning: the rule `state` or `end_after` is off for {} with values or an end. An \
                 import of those needs the rule",
                count(export.without_rule, "topic")
            ));
        }
        output::note(&format!(
            "{LACKS}, and an import gives its messages new positions and times. To back up \
             a whole cluster, use `fanfare snapshot create`"
        ));
        missing
            .require_none("the export is incomplete, and importing it needs `--allow-incomplete`")
    })
}

/// A scratch node lists only the topics of the shards that it has loaded. There, this refuses to
/// export everything, and warns of a pattern that can match topics of other shards.
async fn check_loaded(admin: &Admin, pattern: Option<&TopicPattern>) -> Result<(), Failure> {
    if pattern.and_then(TopicPattern::topic).is_some() {
        return Ok(());
    }
    // The export itself does not depend on the cluster's status.
    let hold = admin.survey().await.ok().and_then(|survey| survey.hold);
    let Some(hold) = hold.filter(|hold| hold.is_scratch && !hold.missing_shards.is_empty()) else {
        return Ok(());
    };
    let why = format!(
        "this cluster was restored with --topic, and has not loaded {}, whose topics an export lacks",
        count(hold.missing_shards.len() as u64, "shard")
    );
    if pattern.is_none() {
        return Err(Failure::Unsuccessful(format!(
            "{why}. Name the topic, or export what is loaded with `fanfare export '>'`"
        )));
    }
    output::note(&format!("warning: {why}"));
    Ok(())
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

fn topic_line(row: &TopicRow) -> Value {
    let own = rules_json(&PatternRules::from(row.own.clone()));
    json!({ "type": "topic", "topic": row.info.name.as_str(), "own": own })
}

fn contents_of(Page { row, state, .. }: &Page<'_>) -> Contents {
    let head = state.map_or(row.info.head, |state| state.head);
    let values = state.map(|state| state.values.as_slice());
    let name = row.info.name.clone();
    Contents::new(name, head, values.unwrap_or_default(), row.end)
}

/// The state of a running export.
#[derive(Default)]
struct Exporter {
    table: RuleTable,
    /// Whether the first line has been written.
    has_begun: bool,
    /// The line of the latest durable topic that has items. Restoring it again changes nothing,
    /// whereas creating an ephemeral topic would end its stream.
    last_topic: Option<Value>,
    /// The topic that is being written.
    contents: Option<Contents>,
    /// The number of topics that have values or an end, but no longer the rule for that.
    without_rule: u64,
    topics: u64,
    messages: u64,
    /// The number of gaps for each reason, apart from those of deleted messages.
    gaps: BTreeMap<String, u64>,
}

impl Exporter {
    /// Writes a line that is not an item. The first one gets the marker.
    fn line(&mut self, mut line: Value) -> Result<(), Failure> {
        if !std::mem::replace(&mut self.has_begun, true) {
            Marker::Begin.put(&mut line);
        }
        output::line(&line.to_string())
    }

    /// Returns a line that adds nothing to the export, to put a marker on.
    fn filler(&self) -> Value {
        self.last_topic.clone().unwrap_or_else(marker::empty_gap)
    }

    fn end(&mut self, missing: &MissingShards) -> Result<(), Failure> {
        let (mut line, messages) = (self.filler(), self.messages);
        if !missing.is_empty() {
            // Older releases ignore this marker, and fail only if one has promised an end.
            if !self.has_begun {
                self.line(self.filler())?;
            }
            Marker::Partial.put(&mut line);
            return self.line(missing.mark(line));
        }
        Marker::End { messages }.put(&mut line);
        output::line(&line.to_string())
    }

    /// Writes the defaults if an operator has changed them. Other backups stay readable for older
    /// releases, which do not know this type of line.
    fn defaults(&mut self) -> Result<(), Failure> {
        if !defaults::are_changed(&self.table.defaults) {
            return Ok(());
        }
        let rules = rules_json(&self.table.defaults.clone().into());
        self.line(json!({ "type": "defaults", "rules": rules }))
    }

    /// Writes the create policy. Like the defaults, it is omitted unless it was changed.
    fn policy(&mut self) -> Result<(), Failure> {
        if self.table.create == CreatePolicy::OnUse {
            return Ok(());
        }
        let line = json!({ "type": "policy", "create": self.table.create.as_str() });
        self.line(line)
    }

    /// Writes the rules that overlap `only`. Those without a stored topic decide the class of new ones.
    /// The least specific come first, because a pattern that inherits is incomplete without them.
    fn rules(&mut self, only: Option<&TopicPattern>) -> Result<(), Failure> {
        let mut lines = Vec::new();
        for (pattern, rules) in self.table.rows() {
            if only.is_none_or(|only| only.overlaps(pattern)) {
                let rules = rules_json(rules);
                lines.push(json!({ "type": "rules", "pattern": pattern.as_str(), "rules": rules }));
            }
        }
        lines.into_iter().try_for_each(|line| self.line(line))
    }

    /// Writes a topic's own rules.
    fn topic(&mut self, row: &TopicRow) -> Result<(), Failure> {
        self.topics += 1;
        let name = &row.info.name;
        let lacks_rule = (row.values > 0 && self.table.state(name) == StateRule::Off)
            || (row.end.is_some() && self.table.end_after(name).is_none());
        self.without_rule += u64::from(lacks_rule);
        // Under the explicit policy, clients cannot use even an empty topic unless it is restored.
        if row.own != RuleLayer::default() || self.table.create == CreatePolicy::Explicit {
            self.line(topic_line(row))?;
        }
        Ok(())
    }

    fn page(&mut self, page: Page<'_>) -> Result<(), Failure> {
        if page.is_first {
            self.topic(page.row)?;
        }
        let contents = self.contents.get_or_insert_with(|| contents_of(&page));
        let mut items = contents.page(page.items);
        if page.is_last {
            items.extend(contents.finish());
            self.contents = None;
        }
        self.items(page.row, &items)
    }

    fn items(&mut self, row: &TopicRow, items: &[Exported]) -> Result<(), Failure> {
        if items.is_empty() {
            return Ok(());
        }
        if row.info.class == Class::Durable {
            self.last_topic = Some(topic_line(row));
        }
        if !self.has_begun {
            self.line(self.filler())?;
        }
        let mut lines = Vec::new();
        for exported in items {
            match &exported.item {
                Received::Message(_) => self.messages += 1,
                // The gap stays in the backup, so that every position is accounted for.
                Received::Gap(gap) if !gap.reason.is_deleted() => {
                    *self.gaps.entry(gap.reason.to_string()).or_default() += 1;
                }
                Received::Gap(_) | Received::Other(_) => {}
            }
            exported.put(&mut lines);
            lines.push(b'\n');
        }
        lines.pop();
        output::line(&String::from_utf8_lossy(&lines))
    }

    /// Writes the quotas that can apply to the exported topics. They follow all messages, because the
    /// restore of an older release stops at a type of line that it does not know.
    fn quotas(&mut self, quotas: &[Quota], pattern: Option<&TopicPattern>) -> Result<(), Failure> {
        let applies =
            |quota: &&Quota| pattern.is_none_or(|only| only.overlaps(quota.pattern.topics()));
        for quota in quotas.iter().filter(applies) {
            let limits = admin_json::limits(&quota.limits);
            self.line(
                json!({ "type": "quota", "pattern": quota.pattern.as_str(), "limits": limits }),
            )?;
        }
        Ok(())
    }

    fn describe(&self) -> String {
        let messages = count(self.messages, "message");
        format!("exported {messages} of {}", count(self.topics, "topic"))
    }
}
