//! Heals damaged files from the other replicas. A table of messages gets the records that it lacks.
//! No other replica has the rows as of the same entry, so those come with a later checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_consensus::OtherReplica;
use fanfare_core::healing::{self, Rows};
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::leader::MAX_BEHIND;
use fanfare_core::level;
use fanfare_host::within;
use futures_util::future::join_all;

use super::{IDLE_INTERVAL, RETRY_DELAY, checkpoint, checkpoint_if_behind, others, reach};
use crate::archive::{Archive, Damage, Fault};
use crate::directory::LocalReplica;
use crate::messages::Msg;
use crate::shared::Shared;

/// The time between a damaged leader's attempts to hand over.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(250);
/// The time that another replica gets to report on its rows, or to catch up for a handover.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Heals the files of all local replicas as their damage is found.
pub(crate) async fn heal_when_damaged(shared: Arc<Shared>) {
    let mut retry_at: BTreeMap<ReplicaId, Duration> = BTreeMap::new();
    let storage = &shared.storage;
    loop {
        retry_at.retain(|_, at| shared.deps.now() < *at);
        for (shard, local) in shared.directory.all() {
            if !retry_at.contains_key(&local.id)
                && let Err(fault) = heal_messages(&local).await
            {
                tracing::warn!(%shard, %fault, "a damaged file could not be healed yet");
                retry_at.insert(local.id, shared.deps.now() + RETRY_DELAY);
            }
        }
        within(&*storage.clock, IDLE_INTERVAL, storage.damaged.notified()).await;
    }
}

/// Heals the damaged tables of messages, if there is another replica.
pub(super) async fn heal_messages(local: &LocalReplica) -> Result<(), Fault> {
    let mut result = Ok(());
    // A table that has no sound copy must not keep the others from being healed.
    for damage in local.replica.archive.damaged_messages() {
        let sources = others(local);
        if !sources.is_empty()
            && let Err(fault) = heal_table(local, &damage, &sources).await
        {
            result = Err(fault);
        }
    }
    result
}

async fn heal_table(
    local: &LocalReplica,
    damage: &Damage,
    sources: &[OtherReplica],
) -> Result<(), Fault> {
    let archive = &local.replica.archive;
    let _healing = archive.healing.lock().await;
    // A scrub may have healed it while this waited.
    if archive.is_damaged_at(damage) {
        let healed = archive.heal(damage, sources).await?;
        reach(local, healed.checkpoint).await?;
        // The download is paced, so the node's merges wait only for what follows it.
        let _turn = archive.storage.merging.lock().await;
        archive.adopt(healed).await?;
        checkpoint(local).await?;
        tracing::info!(
            why = damage.why,
            "a damaged file was healed from other replicas"
        );
    }
    Ok(())
}

fn needs_rows(local: &LocalReplica) -> bool {
    local.replica.archive.has_damaged_rows() || local.group.is_stalled()
}

/// Starts to heal a replica's rows, if they are damaged and that is not under way.
pub(crate) fn heal_rows_if_damaged(shared: &Arc<Shared>, shard: ShardId, local: LocalReplica) {
    if !needs_rows(&local) || (local.replica.archive.is_healing_rows).swap(true, Ordering::SeqCst) {
        return;
    }
    let of_task = Arc::clone(shared);
    shared.spawn(async move {
        tokio::select! { biased;
            () = local.group.ended() => {}
            () = keep_handing_over(&of_task, shard, &local) => {}
            () = heal_rows(&of_task, shard, &local) => {}
        }
        (local.replica.archive.is_healing_rows).store(false, Ordering::SeqCst);
    });
}

/// Asks the other voters about their rows.
async fn survey(local: &LocalReplica) -> Vec<(ReplicaId, Rows)> {
    let clock = &*local.replica.archive.storage.clock;
    let voters = local.group.status().voters.into_iter();
    let ask = |id: ReplicaId| async move {
        let other = local.group.other(id);
        let rows = within(clock, RESPONSE_TIMEOUT, Archive::rows_at(&other)).await;
        (id, rows.unwrap_or(Rows::Unknown))
    };
    join_all(voters.filter(|id| *id != local.id).map(ask)).await
}

/// Hands the leadership to a replica with better rows whenever this one has it. This never returns.
async fn keep_handing_over(shared: &Shared, shard: ShardId, local: &LocalReplica) {
    let group = &local.group;
    loop {
        let leads = local.role.borrow().leads;
        if leads {
            let mut others = survey(local).await;
            others.retain(|(id, _)| group.could_take_over(*id, MAX_BEHIND));
            let own = local.replica.archive.rows();
            let leader = shared.directory.leader_handle(shard);
            match (healing::successor(own, &others), leader) {
                // A stalled leader has no actor, and no drafts to finish.
                (Some(to), _) if group.is_stalled() => {
                    if let Err(error) = group.hand_over(to, RESPONSE_TIMEOUT).await {
                        tracing::debug!(%shard, %error, "a damaged leader has not handed over yet");
                    }
                }
                (Some(to), Some(leader)) => {
                    // If the message is lost, the next round asks again.
                    leader.tell(Msg::Transfer(to));
                }
                (Some(_), None) | (None, _) => {}
            }
        }
        shared.storage.clock.sleep(HANDOVER_INTERVAL).await;
    }
}

/// Replaces the rows by those of a sound replica. Returns once they are sound.
async fn heal_rows(shared: &Shared, shard: ShardId, local: &LocalReplica) {
    let (archive, group) = (&local.replica.archive, &local.group);
    let mut attempts = 0;
    while needs_rows(local) {
        let others = survey(local).await;
        let is_log_full = shared.deps.groups.store.is_over_budget_due_to(local.id);
        group.refuse_appends(healing::refuses_appends(&others, is_log_full));
        // A leader first hands over, because it serves nothing while it takes a checkpoint.
        let may_stall = !local.role.borrow().serves;
        let is_possible = may_stall && shared.deps.view().level >= level::HEALED_ROWS;
        let mut pause = IDLE_INTERVAL;
        if let Some(source) = healing::source(&others, attempts).filter(|_| is_possible) {
            attempts += 1;
            group.stall().await;
            let taken = take_checkpoint(local, source).await;
            group.resume().await;
            match taken {
                Ok(()) => tracing::info!(%shard, "damaged rows were healed from another replica"),
                Err(fault) => {
                    tracing::warn!(%shard, %fault, "damaged rows could not be healed yet");
                    pause = RETRY_DELAY;
                }
            }
        } else if !archive.has_damaged_rows() {
            // A scrub has found that the rows can be read after all.
            group.resume().await;
        }
        if needs_rows(local) {
            shared.storage.clock.sleep(pause).await;
        }
    }
}

/// Installs a checkpoint of `source` on a stalled replica.
async fn take_checkpoint(local: &LocalReplica, source: ReplicaId) -> Result<(), Fault> {
    let archive = &local.replica.archive;
    let unavailable = |why: &str| Err(Fault::Unavailable(why.to_owned()));
    // The write buffer counts against the node's limit for as long as the transfer takes.
    if let Err(fault) = checkpoint_if_behind(local).await {
        tracing::debug!(%fault, "a stalled replica keeps its write buffer");
    }
    let applied = *local.replica.applied().borrow();
    if !(archive.wait_for_checkpoint(&local.group.other(source), applied)).await {
        return unavailable("the other replica has written no checkpoint in time");
    }
    if let Err(error) = local.group.request_snapshot(source).await {
        return unavailable(&error.to_string());
    }
    if archive.has_damaged_rows() {
        return unavailable("the other replica's checkpoint did not arrive");
    }
    // The log can be purged only up to a checkpoint that this replica has registered.
    checkpoint(local).await.map(drop)
}
