//! Frees the space of trimmed and deleted messages as soon as the node's disk is full.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_consensus::OtherReplica;
use fanfare_core::readiness::Store;
use fanfare_host::within;

use super::{checkpoint_if_behind, relist};
use crate::archive::{Archive, Fault};
use crate::directory::LocalReplica;
use crate::shared::Shared;

/// The time between checks whether the disk is full.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between rounds while no replica applies anything, so that only the free space can change.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// A file is rewritten if this percentage of it is dead.
const RECLAIM_PERCENT: u64 = 5;
/// A replica counts as behind if it takes longer than this to apply what its leader has applied.
const MAX_LAG: Duration = Duration::from_secs(1);

/// Frees what it can in all local replicas, whenever the disk is full or has no room for a transfer.
pub(crate) async fn free_when_full(shared: Arc<Shared>) {
    let (storage, log) = (&shared.storage, shared.deps.groups.store.log());
    // The entries that each replica and its leader had applied at the last round, and its time.
    let mut last = (Vec::new(), Duration::ZERO);
    loop {
        storage.clock.tick(CHECK_INTERVAL).await;
        let is_full = log.store() == Store::Full;
        storage.is_full.store(is_full, Ordering::Relaxed);
        if !(storage.wants_room.swap(false, Ordering::Relaxed) || is_full) {
            continue;
        }
        shared.pins.expire(shared.deps.now(), true);
        let (mut all, mut applied) = (shared.directory.all(), Vec::new());
        all.retain(|(_, local)| local.replica.read().is_paged());
        let mut leaders = Vec::new();
        for (_, local) in &all {
            let leader = leader_of(local).await;
            applied.push((
                *local.replica.applied().borrow(),
                leader.as_ref().map(|(_, at)| *at),
            ));
            leaders.push(leader);
        }
        let began = shared.deps.now();
        if applied == last.0 && began < last.1 + IDLE_INTERVAL {
            continue;
        }
        let mut has_freed = false;
        for ((shard, local), leader) in all.iter().zip(leaders) {
            let before = local.replica.archive.tables().bytes();
            if let Err(fault) = free(local, leader).await {
                tracing::warn!(%shard, %fault, "the space of a shard could not be freed");
            }
            has_freed |= local.replica.archive.tables().bytes() < before;
        }
        // The space that was freed may be enough for a file that did not fit.
        if has_freed {
            last.0.clear();
        } else {
            last = (applied, shared.deps.now());
            storage.clock.sleep(last.1.saturating_sub(began)).await;
        }
    }
}

/// Returns the leader of a follower, and the last entry that it has applied.
async fn leader_of(local: &LocalReplica) -> Option<(OtherReplica, u64)> {
    let leader = local.role.borrow().leader.filter(|id| *id != local.id)?;
    let leader = local.group.other(leader);
    let applied = Archive::applied_at(&leader).await?;
    Some((leader, applied))
}

async fn free(local: &LocalReplica, leader: Option<(OtherReplica, u64)>) -> Result<(), Fault> {
    let archive = &local.replica.archive;
    let mut flushed = Ok(());
    if !archive.has_damaged_rows() {
        // If the write buffer does not fit, an earlier checkpoint may still know of dead messages.
        flushed = checkpoint_if_behind(local).await;
        archive.reclaim(RECLAIM_PERCENT, false).await?;
    }
    relist(local).await?;
    let Some((leader, index)) = leader else {
        return flushed;
    };
    let mut applied = local.replica.applied();
    let has_applied = async { applied.wait_for(|at| *at >= index).await.is_ok() };
    if flushed.is_ok() && (within(&*archive.storage.clock, MAX_LAG, has_applied).await).is_some() {
        return Ok(());
    }
    // An earlier checkpoint may retain messages that a scrub has erased here.
    if !archive.wait_for_checkpoint(&leader, index).await {
        let why = "the leader has written no checkpoint in time";
        return Err(Fault::Unavailable(why.to_owned()));
    }
    let firsts: Vec<u64> = (archive.tables().messages.iter())
        .map(|table| *table.listing().entries.start())
        .collect();
    for entry in firsts {
        if archive.prune(entry, &leader).await? {
            relist(local).await?;
        }
    }
    Ok(())
}
