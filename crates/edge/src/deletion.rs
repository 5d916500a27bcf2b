//! Deletes and trims topics and messages on the leader of their shard, and writes the audit log.
//! The caller has checked the operator's permission.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::level::{ON_DISK, OUTBOUND, TRIMS_ON_REQUEST};
use fanfare_core::link::{ReadError, Redirect};
use fanfare_core::name::TopicName;
use fanfare_core::position::{Epoch, Position};
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_host::within;
use fanfare_rpc::peer::{Peer, Read};
use fanfare_rpc::topics::{Deletion, TopicCommand};
use futures_util::FutureExt as _;

use crate::audit::{AuditEntry, DeviceRemoval, Operator, Withdrawal};
use crate::directory::no_shards;
use crate::leader_call::{at_leader, no_leader, outcome_unknown};
use crate::level::{require_level, require_level_for};
use crate::state::EdgeState;

/// How long the deletion of a topic waits to learn its size for the audit log.
const IMPACT_TIMEOUT: Duration = Duration::from_secs(1);

/// Deletes a topic with its presence events. If `epoch` is given, the topic must be in that epoch.
pub(crate) async fn delete_topic(
    state: &EdgeState,
    operator: &Operator,
    name: TopicName,
    epoch: Option<Epoch>,
) -> Result<(), Refusal> {
    let deleted = match delete_one(state, operator, name.clone(), epoch).await {
        Err(why) if why.code != Code::TopicNotFound => return Err(why),
        deleted => deleted,
    };
    let level = state.deps.view.borrow().level;
    let Some(events) = name.events().filter(|_| level >= OUTBOUND) else {
        return deleted;
    };
    match Box::pin(delete_events(state, operator, &events)).await {
        // A room that has only members exists through its events.
        Ok(()) if epoch.is_none() => Ok(()),
        Err(why) if why.code != Code::TopicNotFound => {
            let detail = format!(
                "the topic is gone, but its presence events may remain ({}): delete `{events}`",
                why.detail
            );
            Err(Refusal::new(Code::OutcomeUnknown, detail)
                .as_publish()
                .topic(name))
        }
        Ok(()) | Err(_) => deleted,
    }
}

/// Looks the events up first, because few topics have any, and a deletion takes a log entry.
async fn delete_events(
    state: &EdgeState,
    operator: &Operator,
    events: &TopicName,
) -> Result<(), Refusal> {
    let shard = state.directory.shard_of(events).ok_or_else(no_shards)?;
    let get = |peer: Arc<dyn Peer>| {
        peer.topics(
            shard,
            TopicCommand::Get {
                name: events.clone(),
            },
        )
    };
    if at_leader(state, shard, get, no_leader).await?.is_empty() {
        return Err(Refusal::new(Code::TopicNotFound, "no such topic"));
    }
    delete_one(state, operator, events.clone(), None).await
}

async fn delete_one(
    state: &EdgeState,
    operator: &Operator,
    name: TopicName,
    epoch: Option<Epoch>,
) -> Result<(), Refusal> {
    let shard = state.directory.shard_of(&name).ok_or_else(no_shards)?;
    let get = |peer: Arc<dyn Peer>| peer.topics(shard, TopicCommand::Get { name: name.clone() });
    let get = at_leader(state, shard, get, no_leader);
    let held = within(&*state.deps.clock, IMPACT_TIMEOUT, get).await;
    let held = held.and_then(|rows| rows.ok()?.pop());
    let head = held.as_ref().map(|row| row.head);
    let head = head.filter(|head| epoch.is_none_or(|wanted| wanted == head.epoch));
    let head = head.or(epoch.map(|wanted| Position::new(wanted.0, 0)));
    let withdrawal = Withdrawal::Topic {
        topic: name.to_string(),
        head: head.map(|head| head.to_string()),
    };
    let touched = held.map_or_else(
        || "not known".to_owned(),
        |row| format!("{} messages, up to {}", row.retained(), row.head),
    );
    let mut entry = AuditEntry::new(operator, "topic deleted", &name, touched, withdrawal);
    let command = TopicCommand::Delete {
        name: name.clone(),
        epoch,
    };
    // This is not repeated after an unknown outcome, since a publish may have created the topic
    // again.
    let delete = |peer: Arc<dyn Peer>| peer.topics(shard, command.clone());
    let deleted = at_leader(state, shard, delete, outcome_unknown).await;
    entry.result = deleted.map(drop).map_err(|why| why.topic(name.clone()));
    // Even a topic without messages is taken from its devices.
    let is_absent = matches!(&entry.result, Err(why) if why.code == Code::TopicNotFound);
    if is_absent && epoch.is_none() && state.deps.view.borrow().rules.push_after(&name).is_some() {
        let removal = Withdrawal::Devices(DeviceRemoval {
            topics: vec![name.to_string()],
            ..DeviceRemoval::default()
        });
        let (act, what) = ("push registrations removed", format!("topic {name}"));
        operator.log_withdrawal(act, &what, &"not known", Some(removal), &Ok(()));
    }
    entry.result.clone()
}

/// Removes the messages that a topic has now. A durable topic keeps its epoch and its subscribers.
/// An ephemeral one cannot be trimmed, nor can any below feature level 11, so those are deleted.
pub(crate) async fn clear_topic(
    state: &EdgeState,
    operator: &Operator,
    name: TopicName,
) -> Result<(), Refusal> {
    let shard = state.directory.shard_of(&name).ok_or_else(no_shards)?;
    let get = |peer: Arc<dyn Peer>| peer.topics(shard, TopicCommand::Get { name: name.clone() });
    let row = match at_leader(state, shard, get, no_leader).await {
        Ok(mut rows) => rows.pop(),
        Err(why) if why.code == Code::TopicNotFound => None,
        Err(why) => return Err(why),
    };
    let (level, class) = {
        let view = state.deps.view.borrow();
        let by_rules = || view.rules.resolve(&name, &RuleLayer::default()).class;
        let class = row.as_ref().map_or_else(by_rules, |row| row.info.class);
        (view.level, class)
    };
    if level < TRIMS_ON_REQUEST || class == Class::Ephemeral {
        return delete_one(state, operator, name, None).await;
    }
    let Some(row) = row else { return Ok(()) };
    let touched = format!("{} messages, up to {}", row.retained(), row.head);
    let mut entry = AuditEntry::new(
        operator,
        "topic trimmed",
        &name,
        touched,
        trimmed(&name, row.head),
    );
    let command = TopicCommand::Trim {
        name: name.clone(),
        through: row.head,
    };
    let trim = |peer: Arc<dyn Peer>| peer.topics(shard, command.clone());
    entry.result = match at_leader(state, shard, trim, outcome_unknown).await {
        // The topic was deleted meanwhile.
        Err(why) if why.code == Code::TopicNotFound => Ok(()),
        trimmed => trimmed.map(drop).map_err(|why| why.topic(name.clone())),
    };
    entry.result.clone()
}

/// Trims a durable topic up to and including a position.
pub(crate) async fn trim(
    state: &EdgeState,
    operator: &Operator,
    topic: TopicName,
    through: Position,
) -> Result<(), Refusal> {
    if topic.is_system() && !topic.is_events() {
        let why = "topics that begin with `$` are reserved for the system";
        return Err(Refusal::new(Code::InvalidTopic, why).field("topic"));
    }
    if through.epoch == Epoch(0) {
        return Err(Refusal::new(Code::InvalidArgument, "epochs begin at 1").field("through"));
    }
    let shard = state.directory.shard_of(&topic).ok_or_else(no_shards)?;
    require_level_for(&state.deps.view.borrow(), TRIMS_ON_REQUEST, "through")?;
    state
        .publisher
        .admit_deletion(&topic, &operator.rights, 0)?;
    let touched = format!("messages up to {through}");
    let mut entry = AuditEntry::new(
        operator,
        "topic trimmed",
        &topic,
        touched,
        trimmed(&topic, through),
    );
    let command = TopicCommand::Trim {
        name: topic.clone(),
        through,
    };
    let ask = |peer: Arc<dyn Peer>| peer.topics(shard, command.clone());
    entry.result = until_known(state, shard, &topic, ask).await.map(drop);
    entry.result.clone()
}

/// Deletes messages, and returns how many were newly deleted.
pub(crate) async fn delete_messages(
    state: &EdgeState,
    operator: &Operator,
    deletion: Deletion,
) -> Result<u64, Refusal> {
    let topic = &deletion.topic;
    let shard = state.directory.shard_of(topic).ok_or_else(no_shards)?;
    let what = "messages can only be deleted";
    require_level(&state.deps.view.borrow(), ON_DISK, what)?;
    let announcements = usize::from(deletion.announce) * deletion.offsets.len();
    state
        .publisher
        .admit_deletion(topic, &operator.rights, announcements)?;
    let withdrawal = Withdrawal::Messages {
        topic: topic.to_string(),
        epoch: deletion.epoch.0,
        offsets: deletion.offsets.iter().map(|offset| offset.0).collect(),
        announce: deletion.announce,
    };
    let mut entry = AuditEntry::new(
        operator,
        "messages deleted",
        topic,
        describe(&deletion),
        withdrawal,
    );
    let delete = |peer: Arc<dyn Peer>| peer.delete_messages(shard, deletion.clone());
    let deleted = until_known(state, shard, topic, delete).await;
    entry.result = deleted.clone().map(drop);
    deleted
}

/// Sends a change that has no further effect if it is repeated. While its outcome is unknown, the
/// next leader is asked again.
async fn until_known<T: Send + 'static>(
    state: &EdgeState,
    shard: ShardId,
    topic: &TopicName,
    ask: impl Fn(Arc<dyn Peer>) -> Read<T>,
) -> Result<T, Refusal> {
    let is_unknown = &AtomicBool::new(false);
    let retry_unknown = move |result: Result<T, ReadError>| match result {
        Err(ReadError::Refused(why)) if why.code == Code::OutcomeUnknown => {
            is_unknown.store(true, Ordering::Relaxed);
            Err(ReadError::Reroute(Redirect::default()))
        }
        result => result,
    };
    let ask = |peer: Arc<dyn Peer>| ask(peer).map(retry_unknown).boxed();
    let result = at_leader(state, shard, ask, outcome_unknown).await;
    result.map_err(|why| {
        // An outage that ends the retries says nothing about the earlier attempt.
        match is_unknown.load(Ordering::Relaxed) && why.is_retryable() {
            true => outcome_unknown().topic(topic.clone()),
            false => why.topic(topic.clone()),
        }
    })
}

/// Describes the messages for the audit log.
fn describe(Deletion { epoch, offsets, .. }: &Deletion) -> String {
    let epoch = epoch.0;
    match &offsets[..] {
        [] => "no message".to_owned(),
        [only] => format!("{epoch}-{}", only.0),
        [first, .., last] => {
            let (count, first, last) = (offsets.len(), first.0, last.0);
            format!("{count} messages from {epoch}-{first} to {epoch}-{last}")
        }
    }
}

fn trimmed(topic: &TopicName, through: Position) -> Withdrawal {
    Withdrawal::Trim {
        topic: topic.to_string(),
        through: through.to_string(),
    }
}
