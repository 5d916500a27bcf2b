//! Keeps a shard's files within its share of `history.disk`.
//!
//! Every replica frees what is already gone. File sizes differ between replicas, so only the leader
//! decides that more must go, only after an exact count, and only through the log.

use std::time::Duration;

use fanfare_core::budget;
use fanfare_core::budget::disk::{Action, Plan, Trim};
use fanfare_core::fair::{Pool, Tenants};
use fanfare_core::id::ShardId;
use fanfare_core::injected::bug;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::shard::{Command, Unreadable};

use super::{TOPICS_PER_ENTRY, checkpoint_if_behind, propose, relist};
use crate::archive::Fault;
use crate::directory::LocalReplica;
use crate::leadership::Leadership;
use crate::metrics::Metrics;
use crate::shared::Shared;

/// Above the share, a file is rewritten without a count if this percentage of it seems to be dead.
const RECLAIM_PERCENT: u64 = 5;
/// The pause after a count, in addition to ten times the length of the round.
const BACKOFF: Duration = Duration::from_secs(2);
/// The files may grow by 1/N of the share during that pause. A follower counts only if it exceeds
/// the share by as much, because below that it usually waits for its leader's trim.
const SLACK_DIVISOR: u64 = 32;
/// How many counts in a row may be discarded as outdated. Steady deletions must not stop the trims.
const MAX_RECOUNTS: u32 = 2;

#[derive(Default)]
pub(super) struct Schedule {
    /// When the pause ends, and the size of the files that ends it early.
    pause: (Duration, u64),
    /// The view version, and the shard's share in that view.
    share: Option<(u64, u64)>,
    /// A floor whose proposal has failed but may still be applied, and the messages that it trims.
    uncertain: Option<(u64, u64)>,
    recounts: u32,
}

impl Schedule {
    fn share(&mut self, shared: &Shared, shard: ShardId) -> u64 {
        let view = shared.deps.view();
        let share = match self.share {
            Some((version, share)) if version == view.version => return share,
            Some(_) | None => budget::disk_share(&view, shard),
        };
        let before = self.share.replace((view.version, share));
        if before.is_some_and(|(_, before)| before != share) {
            self.pause = Default::default();
        }
        share
    }
}

pub(super) async fn enforce(
    shared: &Shared,
    (shard, local): (ShardId, &LocalReplica),
    schedule: &mut Schedule,
) -> Result<(), Fault> {
    let (share, began) = (schedule.share(shared, shard), shared.deps.now());
    let bytes = || local.replica.archive.tables().bytes();
    // The files that a merge has replaced would stay until the next flush, and can double the size.
    if bytes() > share / 2 {
        relist(local).await?;
    }
    let lead = local.leader.as_ref().map(|leader| &*leader.lead);
    let floor = local.replica.read().paging().map_or(0, |all| all.floor);
    if let Some((_, messages)) = schedule.uncertain.take_if(|(wanted, _)| *wanted <= floor) {
        report(&shared.deps.metrics, shard, messages, true);
    }
    let (tenants, wants_count, admitted) = lead.map_or_else(Default::default, |lead| {
        let pools = lead.pools.lock();
        let (tenants, protected) = (pools.tenants().clone(), &pools.protected);
        (tenants, protected.wants_count(), protected.admitted())
    });
    let is_overrun = lead.is_some_and(|lead| {
        let (bytes, buffer) = (bytes(), shared.storage.buffer_limit());
        let overrun = &mut lead.pools.lock().overrun;
        overrun.begin_round(share, bytes, buffer);
        overrun.excess() > 0
    });
    // Injected bug: after a restart, a node trims as if the topics had no prefixes.
    let has_restarted = || {
        let (view, node) = (shared.deps.view(), shared.deps.node);
        let own = view.nodes.get(&node);
        own.is_some_and(|own| own.generation.0 > 1)
    };
    let tenants = if bug("B43") && has_restarted() {
        Tenants::each_topic()
    } else {
        tenants
    };
    if bytes() > share || wants_count {
        let (until, limit) = schedule.pause;
        let is_awaited = lead.is_some_and(|lead| lead.pools.lock().protected.awaits_count());
        if began < until && bytes() <= limit && !is_overrun && !is_awaited {
            return Ok(());
        }
        reclaim(local, share).await?;
    }
    if bytes() <= share {
        schedule.recounts = 0;
        if let Some(lead) = lead {
            lead.set_history_full(false);
        }
        if !wants_count {
            return Ok(());
        }
    }
    let (lead, slack) = (lead.filter(|lead| lead.serves()), share / SLACK_DIVISOR);
    let mut busy = shared.deps.now().saturating_sub(began);
    if lead.is_some() || bytes() > share.saturating_add(slack) {
        let (plan, counted) = local.replica.archive.count(share, &tenants).await?;
        // A count can take minutes, in which the operator may have made room.
        if schedule.share(shared, shard) != share {
            return Ok(());
        }
        let trims = lead.is_some() && matches!(plan, Plan::Trim(_));
        let is_outdated = trims && local.replica.archive.is_outdated(&counted);
        if is_outdated && schedule.recounts < MAX_RECOUNTS {
            schedule.recounts += 1;
            return Ok(());
        }
        schedule.recounts = 0;
        if let Some(lead) = lead {
            lead.set_history_full(plan == Plan::Full);
            // A damaged file cannot be rewritten, so nobody knows how small the files can become.
            let kept = if !local.replica.archive.damaged_messages().is_empty() {
                u64::MAX
            } else if plan == Plan::Full {
                bytes()
            } else {
                counted.contents.capacity
            };
            let mut pools = lead.pools.lock();
            pools.overrun.set_kept(kept);
            pools.protected.record_count(&counted.contents, admitted);
        }
        busy = shared.deps.now().saturating_sub(began);
        match (plan, lead) {
            (Plan::Rewrite(files), _) => {
                let archive = &local.replica.archive;
                archive.rewrite_counted(counted, files).await?;
            }
            // A restored cluster may have too small a budget. The hold leaves time to correct it.
            (Plan::Trim(trims), Some(lead)) if !shared.deps.is_held() => {
                let (capacity, heaviest) =
                    (counted.contents.capacity, counted.contents.heaviest.clone());
                // Replaced files stay on the disk for as long as something refers to them.
                drop(counted);
                let loses_messages = trims.iter().any(|one| one.messages > 0);
                for one in trims {
                    trim(lead, one, &tenants, schedule).await?;
                }
                if loses_messages {
                    let now = shared.deps.now();
                    lead.pools.lock().record_trim(Pool::Disk, now, heaviest);
                }
                reclaim(local, share).await?;
                if bytes() > capacity {
                    schedule.pause = Default::default();
                    return Ok(());
                }
            }
            (Plan::Trim(_) | Plan::Full, _) => {}
        }
    }
    let until = shared.deps.now() + BACKOFF + busy * 10;
    schedule.pause = (until, bytes().max(share).saturating_add(slack));
    Ok(())
}

/// Rewrites the files in which samples find dead messages. This costs much less than a count.
async fn reclaim(local: &LocalReplica, share: u64) -> Result<(), Fault> {
    checkpoint_if_behind(local).await?;
    let archive = &local.replica.archive;
    let has_many_rows = archive.tables().row_bytes() > share / 8;
    archive.reclaim(RECLAIM_PERCENT, has_many_rows).await?;
    relist(local).await
}

async fn trim(
    lead: &Leadership,
    trim: Trim,
    tenants: &Tenants,
    schedule: &mut Schedule,
) -> Result<(), Fault> {
    let mut messages = trim.messages;
    match trim.action {
        Action::Propose(Command::Floor(floor)) => {
            schedule.uncertain = Some((floor, messages));
            propose(lead, Command::Floor(floor)).await?;
            schedule.uncertain = None;
        }
        Action::Propose(command) => {
            // The topic has changed since the count, so it may lose another number of messages.
            let topics: Vec<TopicName> = command.topics().cloned().collect();
            let before = trimmed_so_far(lead, &topics).await;
            propose(lead, command).await?;
            let measured = trimmed_so_far(lead, &topics).await.zip(before);
            messages = measured.map_or(messages, |(after, before)| after.saturating_sub(before));
        }
        Action::CutPrefix { prefix, entry } => cut_prefix(lead, &prefix, entry, tenants).await?,
    }
    report(&lead.deps.metrics, lead.shard, messages, lead.may_log());
    Ok(())
}

/// Trims the messages of the entries below `entry` in the topics under a prefix.
async fn cut_prefix(
    lead: &Leadership,
    prefix: &str,
    entry: u64,
    tenants: &Tenants,
) -> Result<(), Fault> {
    let pattern = format!("{prefix}>").parse::<TopicPattern>();
    let pattern = pattern.map_err(|error| Fault::Unavailable(error.to_string()))?;
    let mut after = None;
    loop {
        let mut names = Vec::new();
        let scan = lead
            .replica
            .scan(Some(&pattern), after.as_ref(), |shard, name, topic| {
                if tenants.is_under(name.as_str(), prefix)
                    && shard.may_lose_below(name, topic, entry)
                {
                    names.push(name.clone());
                }
            });
        (after, _) = scan.await?;
        for topics in names.chunks(TOPICS_PER_ENTRY).map(<[_]>::to_vec) {
            propose(lead, Command::Cut { topics, entry }).await?;
        }
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Returns the sum of the topics' first retained offsets, or `None` if one cannot be read.
async fn trimmed_so_far(lead: &Leadership, topics: &[TopicName]) -> Option<u64> {
    let mut sum = 0;
    for topic in topics {
        let start = lead.replica.query(
            topic,
            |_| Err(Unreadable::OnDisk),
            |reading, files| reading.info(files).map(|info| info.start.offset.0),
        );
        sum += start.await.ok()?.ok()?;
    }
    Some(sum)
}

fn report(metrics: &Metrics, shard: ShardId, messages: u64, may_log: bool) {
    if messages == 0 {
        return;
    }
    metrics.budget_trims.inc();
    metrics.budget_trimmed.add(messages);
    if may_log {
        tracing::warn!(%shard, messages, "history is trimmed before its retention ends: raise `history.disk`");
    }
}
