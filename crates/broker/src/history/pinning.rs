//! Serves a snapshot of the cluster: confirms a shard's commit index, and pins and reads a checkpoint
//! that has it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::id::ShardId;
use fanfare_core::injected::bug;
use fanfare_core::pins::MAX_PINS;
use fanfare_core::readiness::Store;
use fanfare_host::within;
use fanfare_rpc::inspect::ShardCommit;
use fanfare_rpc::snapshots::{PinRequest, PinStatus, ReadRequest, ReleaseRequest};
use tokio::sync::watch;

use super::{checkpoint, reach};
use crate::archive::{Fault, PinnedFiles};
use crate::directory::LocalReplica;
use crate::pins::{PinError, Preparation, files_of};
use crate::shared::Shared;

/// How long a request waits for its checkpoint before the reader has to ask again.
const RESPONSE_WAIT: Duration = Duration::from_secs(2);
/// The time between checks of the open pins.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// How often a pin looks for a checkpoint that is not just being replaced, and the pause in between.
const ATTEMPTS: (u32, Duration) = (50, Duration::from_millis(100));

/// Returns the commit index and the voters of a shard, if a majority confirms that this node leads it.
pub(crate) async fn confirm(shared: &Shared, shard: ShardId) -> Option<ShardCommit> {
    let leader = shared.directory.leader_handle(shard)?;
    leader.confirmer.confirm().await.ok()?;
    let lead = &leader.lead;
    let (mut voters, diverged) = (lead.group.status().voters, lead.diverged());
    voters.retain(|voter| !diverged.contains(voter));
    let state = lead.replica.read();
    // Injected bug: a snapshot takes whichever checkpoint the replica already has.
    let index = if bug("B46") { 0 } else { state.applied().index };
    // A new or upgraded shard has no files until it has applied its feature level.
    (state.is_paged() && !lead.is_halted()).then_some(ShardCommit { index, voters })
}

/// Opens a pin unless it exists, and waits briefly for its checkpoint.
pub(crate) async fn pin(shared: &Shared, request: PinRequest) -> Result<PinStatus, PinError> {
    let mut preparation = open(shared, request)?;
    let prepared = async { preparation.wait_for(Option::is_some).await.ok()?.clone() };
    let checkpoint_bytes = match within(&*shared.storage.clock, RESPONSE_WAIT, prepared).await {
        None => None,
        Some(None) => return Err(PinError::Failed("the node is stopping".to_owned())),
        Some(Some(files)) => Some(files.map_err(PinError::Failed)?.checkpoint_bytes()),
    };
    Ok(PinStatus { checkpoint_bytes })
}

fn open(shared: &Shared, request: PinRequest) -> Result<Preparation, PinError> {
    let local = shared.directory.get(request.shard);
    let (mut pins, now) = (shared.pins.table.lock(), shared.deps.now());
    if let Some(preparation) = pins.touch(request.pin.number, now) {
        return Ok(preparation.clone());
    }
    let Some(local) = local.filter(|local| local.id == request.replica) else {
        return Err(PinError::Unavailable(
            "its replica is not running".to_owned(),
        ));
    };
    let (done, preparation) = watch::channel(None);
    if !pins.open(request.pin.number, preparation.clone(), now) {
        let why = format!("it already serves {MAX_PINS} readers of snapshots");
        return Err(PinError::Unavailable(why));
    }
    shared.pins.opened.notify_one();
    // A large checkpoint takes longer than a request may.
    shared.spawn(async move {
        let files = prepare(&local, request.index).await;
        done.send_replace(Some(files.map(Arc::new).map_err(|why| why.to_string())));
    });
    Ok(preparation)
}

/// Fails if the replica's files are known to differ from what its shard has stored.
fn check_sound(local: &LocalReplica) -> Result<(), Fault> {
    if let Some(damage) = local.replica.archive.damage() {
        return Err(Fault::Damaged(damage));
    }
    if local.replica.is_quarantined() || local.group.is_stalled() {
        let why = "its replica is damaged, or differs from the others";
        return Err(Fault::Unavailable(why.to_owned()));
    }
    Ok(())
}

/// Returns the files of a checkpoint that has the entry `index`. It writes one only if necessary.
async fn prepare(local: &LocalReplica, mut index: u64) -> Result<PinnedFiles, Fault> {
    let (archive, mut was_unreadable) = (&local.replica.archive, false);
    for _ in 0..ATTEMPTS.0 {
        check_sound(local)?;
        reach(local, index).await?;
        let tables = archive.listed_tables();
        // Before that entry, the rows may retain messages that the tables have already lost.
        index = index.max(tables.complete_from);
        let is_complete = tables.through >= Some(index);
        match local.group.checkpoint().await {
            Ok(file) => {
                if is_complete && let Some(files) = archive.pin_files(file, tables) {
                    return check_sound(local).map(|()| files);
                }
                archive.storage.clock.sleep(ATTEMPTS.1).await;
            }
            Err(error) if was_unreadable => return Err(Fault::Unavailable(error.to_string())),
            // The memory has all that a checkpoint has, so a new one heals it.
            Err(_) => {
                was_unreadable = true;
                checkpoint(local).await?;
            }
        }
    }
    let why = "its checkpoint keeps being replaced";
    Err(Fault::Unavailable(why.to_owned()))
}

/// Reads a chunk of a pinned file.
pub(crate) async fn read(shared: &Shared, request: ReadRequest) -> Result<Bytes, PinError> {
    let (number, now) = (request.pin.number, shared.deps.now());
    let files = shared
        .pins
        .table
        .lock()
        .touch(number, now)
        .and_then(files_of);
    let Some(files) = files else {
        let why = "it no longer keeps the checkpoint: it has restarted, its disk runs low, or it was \
                   not asked for a minute";
        return Err(PinError::Failed(why.to_owned()));
    };
    let read = files.read(request.table, request.offset, request.max_bytes);
    match read.await {
        Ok(bytes) => Ok(bytes),
        Err(Fault::Busy) => Err(PinError::Unavailable(Fault::Busy.to_string())),
        Err(fault) => Err(PinError::Failed(fault.to_string())),
    }
}

/// Ends a pin, and looks into the damage that its reader has found.
pub(crate) fn release(shared: &Shared, request: ReleaseRequest) {
    let preparation = shared.pins.table.lock().release(request.pin.number);
    let files = preparation.as_ref().and_then(files_of);
    if let Some((files, table)) = files.zip(request.suspect_table) {
        shared.spawn(async move { files.verify(table).await });
    }
}

/// Ends the pins that are due. It has no timer while there are none.
pub(crate) async fn expire(shared: Arc<Shared>) {
    let (pins, log) = (&shared.pins, shared.deps.groups.store.log());
    loop {
        let is_empty = pins.table.lock().is_empty();
        if is_empty {
            pins.opened.notified().await;
        }
        shared.storage.clock.sleep(EXPIRY_INTERVAL).await;
        pins.expire(shared.deps.now(), log.store() == Store::Full);
    }
}
