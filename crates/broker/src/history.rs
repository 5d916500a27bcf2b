//! The background work on the files of a node's replicas: merging, healing, freeing space,
//! scrubs, pins and loads. `snapshots` decides when write buffers are flushed.

mod budget;
mod healing;
pub(crate) mod loading;
pub(crate) mod pinning;
mod scrub;
mod space;
pub(crate) mod sweep;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::{Due, OtherReplica, SnapshotError};
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::shard::{Command, Entry};
use fanfare_core::view::View;
use fanfare_host::{run_blocking, within};

pub(crate) use healing::{heal_rows_if_damaged, heal_when_damaged};
pub(crate) use scrub::{scrub_all, scrub_when_due};
pub(crate) use space::free_when_full;

use crate::archive::Fault;
use crate::directory::LocalReplica;
use crate::leadership::Leadership;
use crate::shared::Shared;

/// The time between rounds while there is nothing to do.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause for one replica after its work has failed.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The time between searches for files that are mostly dead.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(3_600);
/// The percentage of a file that must be dead for such a search to rewrite it.
const RECLAIM_PERCENT: u64 = 30;
/// The time that a replica gets to apply an entry that another one has.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of topics in one entry, which fits into the smallest log segment.
pub(crate) const TOPICS_PER_ENTRY: usize = 128;

/// When the next work of each kind may begin for one replica.
#[derive(Default)]
struct Schedule {
    retry_at: Duration,
    reclaim_at: Option<Duration>,
    budget: budget::Schedule,
}

/// Maintains the files of all local replicas, a step for each in turn.
pub(crate) async fn maintain(shared: Arc<Shared>) {
    let mut schedules: BTreeMap<ReplicaId, Schedule> = BTreeMap::new();
    let storage = &shared.storage;
    loop {
        let all = shared.directory.all();
        schedules.retain(|id, _| all.iter().any(|(_, local)| local.id == *id));
        let mut is_busy = false;
        for (shard, local) in all {
            let schedule = schedules.entry(local.id).or_default();
            if shared.deps.now() < schedule.retry_at || !local.replica.read().is_paged() {
                continue;
            }
            match step(&shared, (shard, &local), schedule).await {
                Ok(has_worked) => is_busy |= has_worked,
                // New damage is logged when it is found, and another task heals it.
                Err(Fault::Damaged(_)) => {}
                Err(fault) => {
                    tracing::warn!(%shard, %fault, "the files of a shard could not be maintained");
                    schedule.retry_at = shared.deps.now() + RETRY_DELAY;
                }
            }
        }
        if !is_busy {
            tokio::select! { biased;
                () = storage.work.notified() => {}
                () = storage.clock.tick(IDLE_INTERVAL) => {}
            }
        }
    }
}

/// Does the most urgent work for one replica. Returns true if more may follow at once.
async fn step(
    shared: &Shared,
    (shard, local): (ShardId, &LocalReplica),
    schedule: &mut Schedule,
) -> Result<bool, Fault> {
    let (archive, now) = (&local.replica.archive, shared.deps.now());
    archive.collect_garbage().await?;
    // Freeing space needs the rows, so it has to wait until they are healed.
    if !archive.has_damaged_rows() {
        budget::enforce(shared, (shard, local), &mut schedule.budget).await?;
        if now >= *schedule.reclaim_at.get_or_insert(now + RECLAIM_INTERVAL) {
            schedule.reclaim_at = None;
            checkpoint_if_behind(local).await?;
            archive.reclaim(RECLAIM_PERCENT, false).await?;
        }
    }
    archive.merge().await
}

/// Returns the other voters of a replica's group.
fn others(local: &LocalReplica) -> Vec<OtherReplica> {
    let voters = local.group.status().voters.into_iter();
    let others = voters.filter(|id| *id != local.id);
    others.map(|id| local.group.other(id)).collect()
}

/// Writes a checkpoint, which lists the current tables and has all applied entries.
async fn checkpoint(local: &LocalReplica) -> Result<u64, Fault> {
    let written = match local.group.snapshot(Due::Flush).await {
        // Installing the leader's checkpoint also interrupts one that is being written.
        Err(SnapshotError::Stopped) => local.group.snapshot(Due::Flush).await,
        written => written,
    };
    written.map_err(|error| Fault::Unavailable(error.to_string()))
}

/// Deletes the files that have been replaced. Unlike a flush, this needs no room for the write buffer.
async fn relist(local: &LocalReplica) -> Result<(), Fault> {
    let archive = Arc::clone(&local.replica.archive);
    if !archive.has_unlisted_tables() {
        return Ok(());
    }
    let listed = (local.group).relist(move |through, write| archive.relist(through, write));
    (listed.await).map_err(|error| Fault::Unavailable(error.to_string()))
}

async fn checkpoint_if_behind(local: &LocalReplica) -> Result<(), Fault> {
    let applied = *local.replica.applied().borrow();
    reach(local, applied).await
}

/// Returns once the replica's checkpoint has the entry `index`.
async fn reach(local: &LocalReplica, index: u64) -> Result<(), Fault> {
    let (archive, mut applied) = (&local.replica.archive, local.replica.applied());
    let has_applied = async { applied.wait_for(|at| *at >= index).await.is_ok() };
    if within(&*archive.storage.clock, CATCH_UP_TIMEOUT, has_applied).await != Some(true) {
        let why = "the replica has not caught up with the others";
        return Err(Fault::Unavailable(why.to_owned()));
    }
    if archive.tables().through < Some(index) {
        checkpoint(local).await?;
    }
    Ok(())
}

/// Proposes a command of the leader's own, and waits until it is applied.
async fn propose(lead: &Leadership, command: Command) -> Result<(), Fault> {
    if lead.is_handing_over() {
        return Err(Fault::Unavailable("the leader is changing".to_owned()));
    }
    let entry = Entry {
        running_ms: lead.running_ms(),
        command,
    };
    let done = lead.group.propose(lead.term, entry, PROPOSAL_TIMEOUT).await;
    (done.map(drop)).map_err(|error| Fault::Unavailable(error.to_string()))
}

/// Gives up what no replica of a shard can read. Returns the number of affected topics.
pub(crate) async fn accept_damage(local: &LocalReplica, view: &View) -> Result<u64, Fault> {
    let (archive, mut voters) = (&local.replica.archive, local.group.status().voters);
    let is_alone = voters == [local.id];
    // A node that has lost its disk never responds, and must not block the repair.
    let has_data = |id: ReplicaId| {
        view.node_of(id)
            .is_some_and(|node| view.may_have_data(node))
    };
    voters.retain(|id| *id != local.id && has_data(*id));
    let sources: Vec<_> = voters.iter().map(|id| local.group.other(*id)).collect();
    let _healing = archive.healing.lock().await;
    let _turn = archive.storage.merging.lock().await;
    let mut topics = 0;
    if archive.has_damaged_rows() {
        let leader = local.leader.as_ref().filter(|_| is_alone);
        let why = "a file of rows is damaged, and only the checkpoint of a sound replica heals it";
        let leader = leader.ok_or_else(|| Fault::Unavailable(why.to_owned()))?;
        // The new epochs come first, so that no rebuilt head is ever served under an old one.
        let wall_ms = leader.lead.clock.wall_ms();
        let repair = local.replica.read().next_repair(wall_ms);
        propose(&leader.lead, repair).await?;
        let replica = Arc::clone(&local.replica);
        let salvage = move || replica.salvage_rows();
        let done = run_blocking(archive.storage.disk(), salvage).await;
        topics += done.map_err(|error| Fault::Unavailable(error.to_string()))??;
    }
    topics += (archive.salvage_messages(&sources, |index| reach(local, index))).await?;
    checkpoint(local).await?;
    Ok(topics)
}
