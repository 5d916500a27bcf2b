//! Deletes the topics of a tenant at the shard's leader, one bounded step at a time, and the
//! forgotten topics of a pattern.

use std::sync::Arc;

use fanfare_core::erasure::{EraseRequest, EraseStep, Names};
use fanfare_core::id::ShardId;
use fanfare_core::level::{DELETES_FORGOTTEN, TENANT_ERASURE};
use fanfare_core::link::ReadError;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::shard::{Command, Outcome};

use super::deletion::unexpected;
use super::{change, confirmed_leader, unreadable};
use crate::history::TOPICS_PER_ENTRY;
use crate::leader_handle::LeaderHandle;
use crate::leadership::Leadership;
use crate::replica::SCAN_STEP;
use crate::shared::Shared;

pub(super) async fn step(
    shared: Arc<Shared>,
    shard: ShardId,
    request: EraseRequest,
) -> Result<EraseStep, ReadError> {
    let leader = confirmed_leader(&shared.directory, shard).await?;
    let lead = &leader.lead;
    // A shard reaches a level shortly after the view, so the caller asks again.
    if lead.replica.read().level() < TENANT_ERASURE {
        return Err(ReadError::Reroute(lead.redirect()));
    }
    let found = match request.pattern() {
        Some(pattern) => find(lead, &pattern, request.after).await?,
        None => Names::default(),
    };
    Ok(EraseStep {
        deleted: delete(&leader, &found.names).await?,
        next: found.next,
        rooms: lead.occupancy(&request.tenant),
    })
}

/// Deletes the forgotten topics of a pattern. Those with subscribers go by name, which tells these.
pub(super) async fn delete_forgotten(
    leader: &LeaderHandle,
    pattern: TopicPattern,
) -> Result<(), ReadError> {
    let replica = &leader.lead.replica;
    if replica.read().level() < DELETES_FORGOTTEN {
        return Err(ReadError::Reroute(leader.lead.redirect()));
    }
    let watched = replica.watched.read().clone();
    let mut names = watched
        .map(|all| all.matching(&pattern))
        .unwrap_or_default();
    names.extend(pattern.topic());
    names.retain(|name| {
        replica
            .read()
            .get(name)
            .is_some_and(|info| info.forgotten.is_some())
    });
    delete(leader, &Vec::from_iter(names)).await?;
    change(leader, Command::DeleteForgotten { pattern })
        .await
        .map(drop)
}

/// Deletes topics, and returns the number of durable ones.
async fn delete(leader: &LeaderHandle, names: &[TopicName]) -> Result<u64, ReadError> {
    let mut deleted = 0;
    for topics in names.chunks(TOPICS_PER_ENTRY).map(<[_]>::to_vec) {
        let outcome = change(leader, Command::DeleteTopics { topics }).await?;
        let Outcome::TopicsDeleted(count) = outcome else {
            return Err(unexpected(&outcome));
        };
        deleted += count;
    }
    Ok(deleted)
}

/// Returns the next topics that have a row or an ephemeral stream.
async fn find(
    lead: &Leadership,
    pattern: &TopicPattern,
    after: Option<TopicName>,
) -> Result<Names, ReadError> {
    let after = after.unwrap_or_else(|| TopicName::bound(pattern.prefix()));
    let mut names = Vec::new();
    let scan = (lead.replica).scan(Some(pattern), Some(&after), |_, name, _| {
        names.push(name.clone());
    });
    let (next, _) = scan.await.map_err(|fault| unreadable(lead, &fault))?;
    let rows = Names { names, next };
    let names = lead.ledger.published(Some(&after), SCAN_STEP);
    let next = names.get(SCAN_STEP - 1).cloned();
    Ok(Names::merge([rows, Names { names, next }], pattern))
}
