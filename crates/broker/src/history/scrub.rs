//! Scrubs a node: verifies all files of its replicas, and erases from them and from the log what is
//! deleted or trimmed (C37).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_host::within;
use fanfare_store::Kind;
use futures_util::future::join_all;

use super::healing::heal_messages;
use super::{checkpoint, others, reach};
use crate::archive::{Archive, Fault};
use crate::directory::LocalReplica;
use crate::shared::Shared;

/// The longest time between checks whether a scrub is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a periodic scrub that had problems, unless scrubs are more frequent than that.
const RETRY_DELAY: Duration = Duration::from_secs(3_600);
/// How often a scrub tries a step that waits for others, and the pause in between.
const ATTEMPTS: (u32, Duration) = (60, Duration::from_millis(250));
/// A scrub writes a checkpoint, which frees the files that it has replaced, once they are this large.
const MAX_REPLACED_BYTES: u64 = 64 << 20;

/// Scrubs the node whenever the last scrub of one of its replicas is `history.scrub_every` ago.
pub(crate) async fn scrub_when_due(shared: Arc<Shared>) {
    let (every, clock) = (shared.deps.options.scrub_every, &shared.storage.clock);
    loop {
        clock.sleep(CHECK_INTERVAL.min(every / 4)).await;
        let is_due = |(_, local): &(ShardId, LocalReplica)| {
            let tables = local.replica.archive.tables();
            // A date in the future is from a wrong clock, and must not put off the erasure.
            let age = Duration::from_millis(clock.wall_ms().abs_diff(tables.scrubbed_wall_ms));
            tables.through.is_some() && age >= every
        };
        if !shared.directory.all().iter().any(is_due) {
            continue;
        }
        let problems = scrub_all(&shared).await;
        for (shard, why) in &problems {
            tracing::warn!(%shard, why, "a shard could not be scrubbed");
        }
        if !problems.is_empty() {
            clock.sleep(RETRY_DELAY.min(every)).await;
        }
    }
}

/// Scrubs all local replicas. Returns the shards for which that failed, with the reasons.
pub(crate) async fn scrub_all(shared: &Shared) -> Vec<(ShardId, String)> {
    let _turn = shared.scrubbing.lock().await;
    let began_ms = shared.storage.clock.wall_ms();
    let (view, mut problems) = (shared.deps.view(), Vec::new());
    for row in view.shards.iter() {
        let is_placed = row.present().any(|one| one.node == shared.deps.node);
        if is_placed && shared.directory.get(row.id).is_none() {
            problems.push((row.id, "its replica is not running".to_owned()));
        }
    }
    let mut replicas = shared.directory.all();
    let log = shared.deps.groups.store.log();
    let mut targets = Vec::new();
    for (_, local) in &replicas {
        targets.push(catch_up(local).await);
    }
    let mut failed = Vec::new();
    for ((shard, local), target) in replicas.iter().zip(targets) {
        if let Err(fault) = async { purge(local, target?).await }.await {
            failed.push((*shard, fault.to_string()));
        }
    }
    replicas.retain(|(shard, _)| failed.iter().all(|(other, _)| other != shard));
    problems.extend(failed);
    // Until an entry is purged, the log may copy it to its newest segment, so that ends only now.
    let erased = async { log.erase_below(log.roll().await?).await }.await;
    let log_problem = match erased {
        Ok(true) => None,
        Ok(false) => Some("an old segment of the log has a damaged record, and is kept".to_owned()),
        Err(error) => Some(format!("the log could not be rewritten: {error}")),
    };
    for (shard, local) in replicas {
        let scrubbed = scrub_files(&local, log_problem.is_none().then_some(began_ms)).await;
        let why = scrubbed.err().map(|fault| fault.to_string());
        problems.extend(why.or_else(|| log_problem.clone()).map(|why| (shard, why)));
    }
    problems
}

/// Repeats `attempt` until it has a result, for a limited time.
async fn retry<T, F: Future<Output = Result<Option<T>, Fault>>>(
    local: &LocalReplica,
    what: &str,
    attempt: impl Fn() -> F,
) -> Result<T, Fault> {
    for _ in 0..ATTEMPTS.0 {
        if let Some(done) = attempt().await? {
            return Ok(done);
        }
        local.replica.archive.storage.clock.sleep(ATTEMPTS.1).await;
    }
    Err(Fault::Unavailable(what.to_owned()))
}

/// Waits until the replica has applied all that was acknowledged, and returns that entry.
async fn catch_up(local: &LocalReplica) -> Result<u64, Fault> {
    let target = retry(local, "the shard has no leader that responds", || async {
        let role = local.role.borrow().clone();
        let applied = match role.leader.filter(|leader| *leader != local.id) {
            Some(leader) => Archive::applied_at(&local.group.other(leader)).await,
            None => (role.serves && local.group.has_quorum_contact()).then_some(0),
        };
        let own = *local.replica.applied().borrow();
        let is_paged = local.replica.read().is_paged();
        Ok(applied.filter(|_| is_paged).map(|applied| applied.max(own)))
    });
    let (target, mut applied) = (target.await?, local.replica.applied());
    let has_applied = async { applied.wait_for(|at| *at >= target).await.is_ok() };
    // If this times out, so does the checkpoint, which reports it.
    within(
        &*local.replica.archive.storage.clock,
        super::CATCH_UP_TIMEOUT,
        has_applied,
    )
    .await;
    Ok(target)
}

/// Writes a checkpoint that has the entry `index`, and purges the log up to it.
async fn purge(local: &LocalReplica, index: u64) -> Result<(), Fault> {
    reach(local, index).await?;
    // A follower that lacks these entries would need a checkpoint, so it gets a moment for them.
    let sources = others(local).into_iter().filter(|_| local.leader.is_some());
    let clock = &*local.replica.archive.storage.clock;
    let waits = sources.map(|other| async move {
        while Archive::applied_at(&other)
            .await
            .is_some_and(|at| at < index)
        {
            clock.sleep(ATTEMPTS.1).await;
        }
    });
    within(clock, Duration::from_secs(2), join_all(waits)).await;
    if local.group.purge_through(index).await {
        return Ok(());
    }
    // If a leader steps down with a postponed purge, only a purge of a later entry resumes it.
    let index = checkpoint(local).await?;
    let why = || Fault::Unavailable("its log could not be purged in time".to_owned());
    (local.group.purge_through(index).await)
        .then_some(())
        .ok_or_else(why)
}

/// Verifies the files of a replica, and rewrites those that hold anything trimmed or deleted.
async fn verify_and_erase(local: &LocalReplica) -> Result<(), Fault> {
    let (archive, mut replaced) = (&local.replica.archive, 0);
    for dirty in archive.audit().await? {
        if replaced >= MAX_REPLACED_BYTES || (replaced > 0 && !archive.can_erase(&dirty).await?) {
            checkpoint(local).await?;
            replaced = 0;
        }
        archive.erase_messages(&dirty).await?;
        replaced += dirty.table.length;
    }
    // The rows may need the room of the replaced files.
    if replaced > 0 {
        checkpoint(local).await?;
    }
    archive.erase_rows().await
}

/// Scrubs the files of a replica, and records `began_ms` as the date of that.
async fn scrub_files(local: &LocalReplica, began_ms: Option<u64>) -> Result<(), Fault> {
    let archive = &local.replica.archive;
    let mut healed = BTreeSet::new();
    loop {
        match verify_and_erase(local).await {
            Ok(()) => break,
            Err(Fault::Damaged(damage)) => {
                // If a record is missing on every replica, healing succeeds without restoring it.
                let is_rows = damage.kind == Kind::Rows;
                let is_back = !healed.insert((is_rows, damage.entry));
                let fault = Fault::Damaged(damage);
                if is_back || others(local).is_empty() {
                    return Err(fault);
                }
                // The other replicas may first have to write their buffers.
                let what = format!("{fault}, and no other replica has sent that part yet");
                // Another task heals the rows.
                retry(local, &what, || async {
                    let is_healed =
                        heal_messages(local).await.is_ok() && !archive.has_damaged_rows();
                    Ok(is_healed.then_some(()))
                })
                .await?;
            }
            Err(fault) => return Err(fault),
        }
    }
    retry(
        local,
        "a transfer, a read or `fanfare snapshot create` still uses files from before the scrub",
        || async {
            // No merge is under way then, whose output would look like a file that is still in use.
            let _turn = archive.storage.merging.lock().await;
            if archive.has_unlisted_tables() {
                checkpoint(local).await?;
            }
            Ok(archive.remove_garbage().await?.then_some(()))
        },
    )
    .await?;
    if let Some(began_ms) = began_ms {
        archive.set_scrubbed(began_ms);
        checkpoint(local).await?;
    }
    Ok(())
}
