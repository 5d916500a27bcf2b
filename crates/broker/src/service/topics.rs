//! Topic administration at the shard's leader.
//!
//! A durable topic is described by its row in the shard's state. An ephemeral topic is described by
//! the leader's stream, and exists without a row once a message has been published to it.

use std::collections::BTreeMap;

use fanfare_core::code::Code;
use fanfare_core::leader::refusals::from_refused;
use fanfare_core::link::ReadError;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::Epoch;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_core::shard::{Command, Outcome, Refused, RuleChange, Shard, Toll, TopicInfo};
use fanfare_rpc::topics::{self, TopicCommand, TopicRow};

use super::{change, confirm, not_found};
use crate::leader_handle::LeaderHandle;
use crate::leadership::Leadership;
use crate::ledger::Ledger;

/// The maximum number of topics in one list response.
const MAX_LIST: u32 = 1_000;
/// The number of ephemeral streams read per lock of the ledger, which blocks their updates.
const LEDGER_BATCH: usize = 1_000;

/// Executes an administrative command on the shard's topics.
pub(super) async fn execute(
    leader: &LeaderHandle,
    payload_limit: u64,
    command: TopicCommand,
) -> Result<Vec<TopicRow>, ReadError> {
    let (name, command) = match command {
        TopicCommand::Create { name, rules } => {
            check_ranges(&rules, payload_limit)?;
            let (topic, own) = (name.clone(), rules);
            (name, Command::Create { topic, own })
        }
        TopicCommand::SetOwn { name, rules, whole } => {
            check_ranges(&rules, payload_limit)?;
            check_own_rules(&leader.lead, &name, &rules)?;
            let (topic, own) = (name.clone(), rules);
            (name, Command::SetOwn { topic, own, whole })
        }
        TopicCommand::Delete { name, epoch } => {
            if let Some(epoch) = epoch {
                check_epoch(leader, &name, epoch).await?;
            }
            let topic = name.clone();
            (name, Command::Delete { topic, epoch })
        }
        TopicCommand::Get { name } => {
            confirm(leader).await?;
            let info = get(&leader.lead, &name);
            return Ok(vec![to_row(info.ok_or_else(|| not_found(&name))?)]);
        }
        TopicCommand::List {
            pattern,
            after,
            limit,
        } => {
            confirm(leader).await?;
            let limit = usize::try_from(limit.min(MAX_LIST)).unwrap_or(0);
            let infos = list(&leader.lead, pattern.as_ref(), after.as_ref(), limit);
            return Ok(infos.into_iter().map(to_row).collect());
        }
    };
    // Respond with the current state of the topic, if it still exists.
    match change(leader, command).await? {
        Outcome::Created(Ok(info)) => {
            let now = get(&leader.lead, &name);
            Ok(vec![to_row(now.unwrap_or(*info))])
        }
        Outcome::Deleted(Ok(_)) => Ok(Vec::new()),
        Outcome::Created(Err(refused)) | Outcome::Deleted(Err(refused)) => {
            Err(ReadError::Refused(from_refused(refused).topic(name)))
        }
        outcome @ (Outcome::Done
        | Outcome::Trimmed(_)
        | Outcome::Placed(_)
        | Outcome::Reserved(_)) => {
            let why = "apply returned the outcome of another command";
            tracing::error!(?outcome, "{why}");
            Err(ReadError::Refused(Refusal::new(Code::Internal, why)))
        }
    }
}

fn check_ranges(rules: &RuleLayer, payload_limit: u64) -> Result<(), ReadError> {
    rules.check(payload_limit).map_err(|bad| {
        let refusal = Refusal::new(Code::InvalidArgument, bad.to_string());
        ReadError::Refused(refusal.field(bad.rule))
    })
}

fn to_row(info: TopicInfo) -> TopicRow {
    let mut row = TopicRow::from(topics::TopicInfo {
        name: info.name,
        class: info.rules.class,
        epoch: info.head.epoch,
        start: info.start,
        head: info.head,
        bytes: info.bytes,
        rules: info.rules,
    });
    row.forget_after = info.forget_after;
    row.own = info.own;
    row.forgotten = info.forgotten;
    row
}

/// Returns the current state of a topic, if it exists.
fn get(lead: &Leadership, name: &TopicName) -> Option<TopicInfo> {
    let shard = lead.replica.read();
    let row = shard.get(name);
    merge_stream(&shard, &lead.ledger, name, row)
}

/// Returns up to `limit` matching topics after `after`, in ascending order.
fn list(
    lead: &Leadership,
    pattern: Option<&TopicPattern>,
    after: Option<&TopicName>,
    limit: usize,
) -> Vec<TopicInfo> {
    let shard = lead.replica.read();
    let of = |name: TopicName, row| {
        let info = merge_stream(&shard, &lead.ledger, &name, row)?;
        Some((name, info))
    };
    let rows = shard.list(pattern, after, limit).into_iter();
    let mut found: BTreeMap<TopicName, TopicInfo> = rows
        .filter_map(|row| of(row.name.clone(), Some(row)))
        .collect();
    let (mut last, mut rowless) = (after.cloned(), 0);
    while rowless < limit {
        let streams = lead.ledger.published(last.as_ref(), LEDGER_BATCH);
        let Some(name) = streams.last() else {
            break;
        };
        last = Some(name.clone());
        let streams = streams
            .into_iter()
            .filter(|name| pattern.is_none_or(|pattern| pattern.matches(name)))
            .filter(|name| shard.get(name).is_none());
        for (name, info) in streams.filter_map(|name| of(name, None)) {
            found.insert(name, info);
            rowless += 1;
        }
    }
    found.into_values().take(limit).collect()
}

/// Combines a topic's row with its stream. A stream that has ended may briefly remain in the
/// ledger, and is ignored.
fn merge_stream(
    shard: &Shard,
    ledger: &Ledger,
    name: &TopicName,
    row: Option<TopicInfo>,
) -> Option<TopicInfo> {
    if shard.class_of(name) == Class::Durable {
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
    })
}

/// Computes the impact that a rule change would have on the shard's topics.
pub(super) async fn weigh(lead: &Leadership, change: &RuleChange) -> Toll {
    /// The number of topics examined before yielding to other tasks.
    const TOPICS_PER_YIELD: usize = 1_000;
    let mut toll = Toll::default();
    let table = lead.replica.read().table_after(change);
    // Lock per topic, because no entry can be applied while a topic's messages are counted.
    let of = |info: &TopicInfo| lead.replica.read().toll(change, &table, info);
    if let Some(topic) = change.topic() {
        if let Some(info) = get(lead, &topic) {
            toll += of(&info);
        }
        return toll;
    }
    let RuleChange::Pattern(pattern, _) = change else {
        return toll;
    };
    let mut after = None;
    loop {
        let infos = list(lead, Some(pattern), after.as_ref(), TOPICS_PER_YIELD);
        infos.iter().for_each(|info| toll += of(info));
        after = infos.last().map(|info| info.name.clone());
        if infos.len() < TOPICS_PER_YIELD {
            return toll;
        }
        tokio::task::yield_now().await;
    }
}

/// Rejects a change to a topic's own rules if it alters the class, or if the shard has not reached
/// the required feature level.
fn check_own_rules(
    lead: &Leadership,
    name: &TopicName,
    rules: &RuleLayer,
) -> Result<(), ReadError> {
    let shard = lead.replica.read();
    if !shard.sets_own() {
        let why = "the shard has not reached feature level 6 yet: try again";
        return Err(ReadError::Refused(
            Refusal::new(Code::NotReady, why).retry_after(1_000),
        ));
    }
    if rules
        .class
        .is_some_and(|class| class != shard.class_of(name))
    {
        let why = "the class of a topic cannot be changed: delete the topic and create it again";
        let refusal = Refusal::new(Code::InvalidArgument, why).field("class");
        return Err(ReadError::Refused(refusal.topic(name.clone())));
    }
    Ok(())
}

/// Checks that an ephemeral topic is in `epoch` before it is deleted. Only the leader knows that
/// epoch, whereas a durable topic's epoch is checked when the entry is applied.
async fn check_epoch(
    leader: &LeaderHandle,
    name: &TopicName,
    epoch: Epoch,
) -> Result<(), ReadError> {
    let class = leader.lead.replica.read().class_of(name);
    if class == Class::Durable {
        return Ok(());
    }
    confirm(leader).await?;
    let head = get(&leader.lead, name).ok_or_else(|| not_found(name))?.head;
    if head.epoch == epoch {
        return Ok(());
    }
    let refused = Refused {
        code: Code::ExpectationFailed,
        head: Some(head),
    };
    Err(ReadError::Refused(
        from_refused(refused).topic(name.clone()),
    ))
}
