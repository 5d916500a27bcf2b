//! Keeps a shard's files within its share of `history.disk`.
//!
//! Every replica frees what is already gone. File sizes differ between replicas, so only the leader
//! decides that more must go, and only through the log.

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_core::budget::{self, disk};
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use fanfare_core::shard::{Command, Reading};

use super::{checkpoint_if_behind, propose};
use crate::archive::Fault;
use crate::directory::LocalReplica;
use crate::leadership::Leadership;
use crate::shared::Shared;

/// Above the share, a file is rewritten if this percentage of it is dead.
const RECLAIM_PERCENT: u64 = 5;
/// The pause after a round that could not get below the share, in addition to ten times its length.
const BACKOFF: Duration = Duration::from_secs(2);
/// The number of large topics that are trimmed at once.
const MAX_LARGE_TOPICS: usize = 512;

#[derive(Default)]
pub(super) struct Schedule {
    next_at: Duration,
    /// The view version, and the shard's share in that view.
    share: Option<(u64, u64)>,
}

pub(super) async fn enforce(
    shared: &Shared,
    (shard, local): (ShardId, &LocalReplica),
    schedule: &mut Schedule,
) -> Result<(), Fault> {
    let (view, began) = (shared.deps.view(), shared.deps.now());
    let known = schedule
        .share
        .filter(|(version, _)| *version == view.version);
    let share = known.map_or_else(|| budget::disk_share(&view, shard), |(_, share)| share);
    schedule.share = Some((view.version, share));
    let archive = &local.replica.archive;
    let lead = local.leader.as_ref().map(|leader| &*leader.lead);
    let excess = || disk::excess(archive.tables().bytes(), share);
    if excess().is_some() && began >= schedule.next_at {
        let reclaim = || async {
            checkpoint_if_behind(local).await?;
            let has_many_rows = archive.tables().row_bytes() > share / 8;
            let unfreed = archive.reclaim(RECLAIM_PERCENT, has_many_rows).await?;
            // Otherwise each round would trim more, to make up for the same dead bytes.
            let live = archive.tables().bytes().saturating_sub(unfreed);
            Ok::<_, Fault>(disk::excess(live, share))
        };
        let mut left = reclaim().await?;
        if let Some(lead) = lead.filter(|lead| lead.serves()) {
            if let Some(needed) = left
                && shrink_large_topics(lead, needed, share).await?
            {
                left = reclaim().await?;
            }
            if let Some(needed) = left
                && raise_floor(lead, needed).await?
            {
                reclaim().await?;
            }
        }
        if excess().is_some() {
            let now = shared.deps.now();
            schedule.next_at = now + BACKOFF + now.saturating_sub(began) * 10;
        }
    }
    if let Some(lead) = lead {
        // What is left below the floor is protected by `retain_last`.
        let tables = archive.tables();
        let floor = tables
            .header
            .paging
            .as_ref()
            .map_or(0, |paging| paging.floor);
        let all = tables.messages.iter().map(|table| table.listing());
        let kept = all.filter(|listing| *listing.entries.end() < floor);
        let kept: u64 = kept.map(|listing| listing.length).sum();
        lead.set_history_full(floor > 0 && kept + tables.row_bytes() > share);
    }
    Ok(())
}

/// Trims the largest topics to a common size. Returns false if no topic is large.
async fn shrink_large_topics(lead: &Leadership, needed: u64, share: u64) -> Result<bool, Fault> {
    let large = disk::large_topic(share);
    let (mut largest, mut after) = (BTreeSet::<(u64, TopicName)>::new(), None);
    loop {
        let mut candidates = Vec::new();
        let scan = lead
            .replica
            .scan(None, after.as_ref(), |shard, name, topic| {
                let reading = shard.reading_of(name, topic);
                candidates.extend(reading.filter(|reading| reading.estimate().bytes > large));
            });
        let (next, tables) = scan.await?;
        let sizes = lead.replica.read_tables(tables, move |files| {
            let size = |reading: &Reading| reading.info(files).map(|info| (info.bytes, info.name));
            // Damage that cannot be healed must not let the files grow without limit.
            let sizes = candidates.iter().map(size);
            let sizes = sizes.filter(|size| !matches!(size, Err(Fault::Damaged(_))));
            sizes.collect::<Result<Vec<_>, _>>()
        });
        largest.extend(sizes.await?.into_iter().filter(|(bytes, _)| *bytes > large));
        while largest.len() > MAX_LARGE_TOPICS {
            largest.pop_first();
        }
        after = next;
        if after.is_none() {
            break;
        }
    }
    let sizes: Vec<u64> = largest.iter().map(|(bytes, _)| *bytes).collect();
    let (bytes, freed) = disk::common_size(&sizes, needed, large);
    if freed == 0 {
        return Ok(false);
    }
    let larger = largest.into_iter().filter(|(own, _)| *own > bytes);
    let topics = larger.map(|(_, name)| name).collect();
    trim(lead, Command::Shrink { topics, bytes }).await
}

/// Trims the oldest messages of all topics. Returns false if all files are below the floor already.
async fn raise_floor(lead: &Leadership, needed: u64) -> Result<bool, Fault> {
    let tables = lead.replica.archive.tables();
    let floor = lead
        .replica
        .read()
        .paging()
        .map_or(0, |paging| paging.floor);
    let files = tables.messages.iter().map(|table| table.listing());
    let files = files.map(|listing| (listing.entries.clone(), listing.length));
    match disk::next_floor(files, floor, needed) {
        higher if higher > floor => trim(lead, Command::Floor(higher)).await,
        _ => Ok(false),
    }
}

async fn trim(lead: &Leadership, command: Command) -> Result<bool, Fault> {
    propose(lead, command).await?;
    lead.deps.metrics.budget_trims.inc();
    if lead.may_log() {
        let shard = lead.shard;
        tracing::warn!(%shard, "history is trimmed before its retention ends: raise `history.disk`");
    }
    Ok(true)
}
