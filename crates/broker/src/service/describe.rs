//! Describes topics at the shard's leader, and previews the effect of rules on them.
//!
//! A durable topic is described by its row and its messages. An ephemeral topic is described by the
//! leader's stream, and exists without a row once a message has been published to it.

use std::collections::BTreeMap;

use fanfare_core::history::Limits;
use fanfare_core::link::ReadError;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::Epoch;
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_core::rule_change::{RuleEffects, RuleReport, SAMPLED_TOPICS};
use fanfare_core::shard::{NoFiles, Reading, RuleChange, RuleImpact, Shard, TopicInfo};
use fanfare_rpc::topics::Preview;

use super::unreadable;
use crate::archive::Fault;
use crate::leadership::Leadership;
use crate::ledger::Ledger;

/// The number of ephemeral streams read per lock of the ledger, which blocks their updates.
const LEDGER_BATCH: usize = 1_000;

/// Returns the current state of a topic, if it exists.
pub(super) async fn get(
    lead: &Leadership,
    name: &TopicName,
) -> Result<Option<TopicInfo>, ReadError> {
    let failed = |fault: Fault| unreadable(lead, &fault);
    let (reading, tables) = {
        let shard = lead.replica.read_with(name).await.map_err(failed)?;
        match shard.reading(name).filter(is_durable) {
            Some(reading) => (reading, lead.replica.archive.tables()),
            None => return Ok(merge_stream(&shard, &lead.ledger, name, shard.get(name))),
        }
    };
    let info = lead
        .replica
        .read_tables(tables, move |files| reading.info(files));
    info.await.map(Some).map_err(failed)
}

fn is_durable(reading: &Reading) -> bool {
    reading.estimate().rules.class == Class::Durable
}

/// Returns up to `limit` matching topics after `after`, in ascending order.
pub(super) async fn list(
    lead: &Leadership,
    pattern: Option<&TopicPattern>,
    after: Option<&TopicName>,
    limit: usize,
) -> Result<Vec<TopicInfo>, ReadError> {
    let rows = rows(lead, pattern, after, limit).await;
    let rows = rows.map_err(|fault| unreadable(lead, &fault))?;
    let shard = lead.replica.read();
    let of = |row: TopicInfo| {
        let name = row.name.clone();
        let info = merge_stream(&shard, &lead.ledger, &name, Some(row))?;
        Some((name, info))
    };
    let mut found: BTreeMap<TopicName, TopicInfo> = rows.into_iter().filter_map(of).collect();
    let streams = rowless_streams(&shard, &lead.ledger, (pattern, after), limit);
    found.extend(streams.into_iter().map(|info| (info.name.clone(), info)));
    Ok(found.into_values().take(limit).collect())
}

/// Describes up to `limit` matching topics that have a row.
async fn rows(
    lead: &Leadership,
    pattern: Option<&TopicPattern>,
    after: Option<&TopicName>,
    limit: usize,
) -> Result<Vec<TopicInfo>, Fault> {
    let in_memory = Some(lead.replica.read()).filter(|shard| !shard.is_paged());
    if let Some(rows) = in_memory.map(|shard| shard.list(pattern, after, limit)) {
        return Ok(rows);
    }
    let (mut rows, mut after) = (Vec::new(), after.cloned());
    loop {
        let (mut readings, room) = (Vec::new(), limit - rows.len());
        let scan = lead
            .replica
            .scan(pattern, after.as_ref(), |shard, name, topic| {
                if readings.len() < room {
                    readings.extend(shard.reading_of(name, topic));
                }
            });
        let (next, tables) = scan.await?;
        let infos = lead.replica.read_tables(tables, move |files| {
            let info = |reading: &Reading| match reading.info(files) {
                // One damaged file must not hide all other topics.
                Err(Fault::Damaged(_)) => Ok(reading.estimate().clone()),
                info => info,
            };
            readings.iter().map(info).collect::<Result<Vec<_>, _>>()
        });
        rows.extend(infos.await?);
        after = next;
        if after.is_none() || rows.len() >= limit {
            return Ok(rows);
        }
    }
}

/// Describes at least `limit` ephemeral topics that have no row, if there are so many.
fn rowless_streams(
    shard: &Shard,
    ledger: &Ledger,
    (pattern, after): (Option<&TopicPattern>, Option<&TopicName>),
    limit: usize,
) -> Vec<TopicInfo> {
    let (mut last, mut found) = (after.cloned(), Vec::new());
    while found.len() < limit {
        let streams = ledger.published(last.as_ref(), LEDGER_BATCH);
        let Some(name) = streams.last() else {
            break;
        };
        last = Some(name.clone());
        // A stream whose row is not loaded any more has just ended.
        let rowless = streams
            .iter()
            .filter(|name| pattern.is_none_or(|pattern| pattern.matches(name)))
            .filter(|name| shard.is_loaded(name) && shard.epoch(name).is_none());
        found.extend(rowless.filter_map(|name| merge_stream(shard, ledger, name, None)));
    }
    found
}

/// Combines a topic's row with its stream. A stream that has ended may briefly remain in the
/// ledger, and is ignored.
fn merge_stream(
    shard: &Shard,
    ledger: &Ledger,
    name: &TopicName,
    row: Option<TopicInfo>,
) -> Option<TopicInfo> {
    let class = row.as_ref().map(|row| row.rules.class);
    if class.unwrap_or_else(|| shard.class_of(name)) == Class::Durable {
        return row;
    }
    let over = shard
        .ended(name)
        .max(row.as_ref().map_or(Epoch(0), |row| row.head.epoch));
    let Some(stream) = ledger
        .stream(name)
        .filter(|stream| stream.head.epoch > over)
    else {
        return row;
    };
    // Reading alone does not create a topic.
    let used = stream.head.offset.0 > 0;
    let (own, rules) = match row {
        Some(row) => (row.own, row.rules),
        None if used => (RuleLayer::default(), shard.rules_of(name)),
        None => return None,
    };
    Some(TopicInfo {
        name: name.clone(),
        start: stream.start,
        head: stream.head,
        bytes: stream.bytes,
        own,
        rules,
        forget_after: None,
        forgotten: None,
        end: None,
        values: 0,
        value_bytes: 0,
    })
}

/// Computes the impact that a rule change would have on the shard's topics.
pub(super) async fn preview(lead: &Leadership, preview: &Preview) -> Result<RuleReport, ReadError> {
    let (change, table) = match preview {
        Preview::Rules(change) => (change.clone(), lead.replica.read().table_after(change)),
        Preview::Defaults(rules) => {
            let mut table = lead.deps.view.borrow().rules.clone();
            table.defaults = rules.with(&table.defaults);
            // The change only selects the topics here, because the table has the new rules.
            (RuleChange::Pattern(TopicPattern::all(), None), table)
        }
    };
    let mut counting = Counting {
        change,
        table,
        is_for_defaults: matches!(preview, Preview::Defaults(_)),
        impact: RuleImpact::default(),
        effects: RuleEffects::default(),
        on_disk: Vec::new(),
        counted: (0, RuleImpact::default()),
        uncounted: 0,
    };
    let impact = counting.run(lead).await;
    Ok(RuleReport {
        impact: impact.map_err(|fault| unreadable(lead, &fault))?,
        effects: counting.effects,
    })
}

struct Counting {
    change: RuleChange,
    /// The rules after the change.
    table: fanfare_core::rule::RuleTable,
    is_for_defaults: bool,
    impact: RuleImpact,
    effects: RuleEffects,
    /// The topics whose losses only files can tell, with their new limits and `retain_last`.
    on_disk: Vec<(Reading, Limits, u64)>,
    /// The number of such topics that were counted with their losses, and of those that were not.
    counted: (u64, RuleImpact),
    uncounted: u64,
}

impl Counting {
    async fn run(&mut self, lead: &Leadership) -> Result<RuleImpact, Fault> {
        let (replica, ledger) = (&lead.replica, &*lead.ledger);
        let pattern = match (self.change.topic(), &self.change) {
            (None, RuleChange::Pattern(pattern, _)) => pattern.clone(),
            (None, RuleChange::Own { .. }) => return Ok(self.impact),
            (Some(name), _) => {
                let tables = {
                    let shard = replica.read_with(&name).await?;
                    if let Some(info) = merge_stream(&shard, ledger, &name, shard.get(&name)) {
                        self.add(&shard, &info, shard.reading(&name));
                    }
                    replica.archive.tables()
                };
                self.count(lead, tables).await?;
                return Ok(self.total());
            }
        };
        let mut after = None;
        loop {
            let scan = replica.scan(Some(&pattern), after.as_ref(), |shard, name, topic| {
                let reading = shard.reading_of(name, topic);
                let row = reading.as_ref().map(|reading| reading.estimate().clone());
                if let Some(info) =
                    merge_stream(shard, ledger, name, row.or_else(|| shard.get(name)))
                {
                    self.add(shard, &info, reading);
                }
            });
            let (next, tables) = scan.await?;
            self.count(lead, tables).await?;
            after = next;
            if after.is_none() {
                break;
            }
        }
        loop {
            tokio::task::yield_now().await;
            let shard = replica.read();
            let wanted = (Some(&pattern), after.as_ref());
            let streams = rowless_streams(&shard, ledger, wanted, LEDGER_BATCH);
            streams.iter().for_each(|info| self.add(&shard, info, None));
            after = streams.last().map(|info| info.name.clone());
            if after.is_none() {
                return Ok(self.total());
            }
        }
    }

    fn add(&mut self, shard: &Shard, info: &TopicInfo, reading: Option<Reading>) {
        let (rules, holds) = shard.rules_after(&self.change, &self.table, info);
        let holds = match self.is_for_defaults {
            true => rules != info.rules,
            false => holds,
        };
        let messages = match reading.filter(is_durable) {
            None => shard.rule_impact(&self.change, &self.table, info).messages,
            Some(reading) => {
                let (limits, last) = (Limits::from(&rules), self.table.retain_last(&info.name));
                reading.excess(&NoFiles, limits, last).unwrap_or_else(|_| {
                    // A change is made without confirmation if it drops nothing, so that result
                    // must not be an estimate.
                    let has_loss = self.impact.messages > 0 || self.counted.1.messages > 0;
                    if has_loss && self.counted.0 + self.on_disk.len() as u64 >= SAMPLED_TOPICS {
                        self.uncounted += 1;
                    } else {
                        self.on_disk.push((reading, limits, last));
                    }
                    0
                })
            }
        };
        self.impact += RuleImpact::of_topic(holds, messages);
        self.effects += shard.rule_effects(&self.change, &self.table, info);
    }

    /// Counts the losses of the topics that need files.
    async fn count(
        &mut self,
        lead: &Leadership,
        tables: std::sync::Arc<crate::archive::Tables>,
    ) -> Result<(), Fault> {
        let topics = std::mem::take(&mut self.on_disk);
        self.counted.0 += topics.len() as u64;
        let losses = lead.replica.read_tables(tables, move |files| {
            let mut losses = RuleImpact::default();
            for (reading, limits, last) in &topics {
                losses += RuleImpact::of_topic(true, reading.excess(files, *limits, *last)?);
            }
            Ok(losses)
        });
        self.counted.1 += losses.await?;
        Ok(())
    }

    fn total(&self) -> RuleImpact {
        let (counted, losses) = self.counted;
        let scaled =
            |part: u64| part.saturating_add(part.saturating_mul(self.uncounted) / counted.max(1));
        RuleImpact {
            losing: self.impact.losing + scaled(losses.losing),
            messages: self.impact.messages + scaled(losses.messages),
            ..self.impact
        }
    }
}
