//! Recreates a group as a single replica from the data of one stopped replica, or from a checkpoint.
//!
//! This is for an operator who accepts that a majority of the group's disks is lost, or restores a
//! backup. It never happens automatically.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use fanfare_core::id::{ReplicaId, Term};
use openraft::EntryPayload;

use crate::disk::blocking;
use crate::raft_types::{
    LogId, Membership, SnapshotMeta, StoredMembership, Vote, log_id, position,
};
use crate::snapshot::WriteSpeed;
use crate::storage::LogStore;
use crate::wal::{Job, Record};
use crate::{
    Checkpoint, Codec, FrozenState, GroupDeps, GroupId, LogPosition, StateFiles, StateMachine,
    Store, format,
};

/// The amount added to the term. It exceeds the number of elections that the lost replicas could
/// have held, so no response from the old group looks newer than one from the new group.
const TERM_STEP: u64 = 1 << 20;
/// The number of entry bytes read at a time.
const PAGE: usize = 4 << 20;

/// The reason why a group was not recreated. The old replica is always left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RebootstrapError {
    /// Stop the replica first, because its log must not grow while it is read.
    #[error("replica {0} is still running")]
    Running(ReplicaId),
    /// The replica has neither a log nor a snapshot.
    #[error("replica {0} has no data here")]
    Nothing(ReplicaId),
    /// Choose another replica.
    #[error("the data of replica {replica} cannot be used")]
    Stored {
        replica: ReplicaId,
        source: io::Error,
    },
}

/// The first replica and log position of the new group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rebootstrapped {
    pub replica: ReplicaId,
    /// The position of the change that `found` made, which is the last entry in the new replica's
    /// snapshot.
    pub at: LogPosition,
}

/// Creates a new replica whose snapshot contains everything that `from` has.
///
/// The whole log is applied, committed or not, to keep as much as possible of what the lost
/// majority acknowledged. `found` then adapts the state for the new group at the given position,
/// and returns the new replica's id, which must be unused.
///
/// The new replica is the only member of its group, and is started like any other. It is durable
/// when this returns. Until then it has no data, so an interrupted call can be repeated.
pub async fn rebootstrap<M: StateMachine>(
    deps: &GroupDeps,
    group: GroupId,
    from: ReplicaId,
    machine: M,
    codec: Arc<dyn Codec<M::Command>>,
    found: impl FnOnce(&mut M, LogPosition) -> io::Result<ReplicaId> + Send + 'static,
) -> Result<Rebootstrapped, RebootstrapError> {
    let stored = |source| RebootstrapError::Stored {
        replica: from,
        source,
    };
    if deps.server.is_here(group, from) {
        return Err(RebootstrapError::Running(from));
    }
    let (store, files) = (deps.store.clone(), machine.files());
    let replayed = blocking(deps.store.disk(), move || {
        let mut machine = machine;
        if !store.holds(group, from)? {
            return Ok(None);
        }
        let mut last = None;
        let snapshots = store.snapshots(group, from)?;
        let extent = store.log().extent(from.0);
        // Opening the files would delete all of them, because no checkpoint lists them.
        if snapshots.current().is_none() && extent.purged.is_some() {
            let text = "the log was shortened, and the checkpoint of that part is missing";
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        if let Some(files) = machine.files() {
            snapshots.open_files(&*files)?;
        }
        if let Some(file) = snapshots.current() {
            file.restore(&mut machine)?;
            last = file.meta.last_log_id;
        }
        let log = LogStore::<M>::new(store.log().clone(), from.0);
        let end = extent.last.map(|at| at.index);
        last = replay(&log, end, last, &mut machine, codec.as_ref())?;
        let at = next(last, last_vote(&store, from)?);
        let replica = found(&mut machine, at)?;
        Ok(Some((Rebootstrapped { replica, at }, machine.freeze())))
    });
    let Some((rebootstrapped, state)) = replayed.await.map_err(stored)? else {
        return Err(RebootstrapError::Nothing(from));
    };
    let written = write_first_replica(deps, group, rebootstrapped, state, files);
    written.await.map_err(stored)?;
    Ok(rebootstrapped)
}

/// What a group begins with if no replica of the previous group is here.
pub struct Origin {
    /// Without one, the state is empty.
    pub checkpoint: Option<Checkpoint>,
    /// The first term is at least this many times the step of a repair. Nodes that knew the previous
    /// group ignore a leader with a lower term, and that group may have been repaired since the checkpoint.
    pub term_steps: u64,
}

/// Creates `replica` as the only member of a new group. The files that the checkpoint lists must be in
/// the replica's directory. `adapt` may change the state, and returns the first commands of the group.
///
/// The replica is durable when this returns. Until then it has no data, and an interrupted call can
/// be repeated with any checkpoint.
pub async fn bootstrap_from<M: StateMachine>(
    deps: &GroupDeps,
    group: GroupId,
    replica: ReplicaId,
    origin: Origin,
    machine: M,
    adapt: impl FnOnce() -> Vec<M::Command> + Send + 'static,
) -> io::Result<()> {
    let store = deps.store.clone();
    let restored = blocking(deps.store.disk(), move || {
        let mut machine = machine;
        if store.holds(group, replica)? {
            return Err(io::Error::from(io::ErrorKind::AlreadyExists));
        }
        let checkpoint = origin.checkpoint.as_ref();
        if let Some(files) = machine.files() {
            let dir = store.replica_dir(group, replica);
            files.open(&dir, checkpoint.map(Checkpoint::first_block))?;
        }
        if let Some(checkpoint) = checkpoint {
            checkpoint.file.restore(&mut machine)?;
        }
        let last = checkpoint.and_then(|checkpoint| checkpoint.file.meta.last_log_id);
        let mut at = next(last, last_vote(&store, replica)?);
        at.term = at
            .term
            .max(Term(origin.term_steps.saturating_mul(TERM_STEP)));
        machine.apply(at, None);
        for command in adapt() {
            at.index += 1;
            machine.apply(at, Some(&command));
        }
        Ok((at, machine.freeze()))
    });
    let (at, state) = restored.await?;
    write_first_replica(deps, group, Rebootstrapped { replica, at }, state, None).await
}

fn last_vote(store: &Store, replica: ReplicaId) -> io::Result<Option<Vote>> {
    let extent = store.log().extent(replica.0);
    let voted = extent.vote.as_ref().map(format::read_vote).transpose();
    voted.map_err(io::Error::other)
}

/// Durably writes a new group's only replica. `files` are copied into its directory.
async fn write_first_replica(
    deps: &GroupDeps,
    group: GroupId,
    Rebootstrapped { replica, at }: Rebootstrapped,
    mut state: Box<dyn FrozenState>,
    files: Option<Arc<dyn StateFiles>>,
) -> io::Result<()> {
    // Write the vote first. The replica exists as soon as its snapshot does, and it must never vote
    // in an old term.
    let vote = Record::vote(format::vote(&Vote::new(at.term.0, replica.0)));
    let job = Job::new(replica.0, vec![vote]);
    let log = deps.store.log();
    log.submit_and_wait(job).await?;
    let store = deps.store.clone();
    let written = blocking(deps.store.disk(), move || {
        let members = BTreeSet::from([replica.0]);
        let members = Membership::new_with_defaults(vec![members], []);
        let meta = SnapshotMeta {
            last_log_id: Some(log_id(at)),
            last_membership: StoredMembership::new(Some(log_id(at)), members),
        };
        let snapshots = store.snapshots(group, replica)?;
        if let Some(files) = files {
            files.copy_to(snapshots.dir())?;
        }
        snapshots.write(&meta, state.as_mut(), WriteSpeed::Unthrottled)
    });
    written.await.map(drop)
}

/// Applies all log entries after `last`, and returns the id of the last one.
fn replay<M: StateMachine>(
    log: &LogStore<M>,
    end: Option<u64>,
    mut last: Option<LogId>,
    machine: &mut M,
    codec: &dyn Codec<M::Command>,
) -> io::Result<Option<LogId>> {
    let Some(end) = end else { return Ok(last) };
    loop {
        let from = last.as_ref().map_or(0, |id| id.index + 1);
        if from > end {
            return Ok(last);
        }
        let entries = log.read_blocking(from, end.saturating_add(1), PAGE)?;
        if entries
            .first()
            .is_none_or(|first| first.log_id.index != from)
        {
            let text = format!("the log has a gap at entry {from}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        for mut entry in entries {
            let command = match &mut entry.payload {
                EntryPayload::Normal(encoded) => {
                    Some(encoded.parse(codec).map_err(io::Error::other)?)
                }
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            };
            let command = command.map(|command| &**command);
            if let Some(command) = command {
                machine.prepare_to_salvage(command)?;
            }
            machine.apply(position(&entry.log_id), command);
            last = Some(entry.log_id);
        }
    }
}

/// Returns the first position of the new group, whose index and term exceed all those of the old
/// replica.
fn next(last: Option<LogId>, voted: Option<Vote>) -> LogPosition {
    let term = last.as_ref().map_or(0, |id| id.leader_id.term);
    let term = term.max(voted.map_or(0, |vote| vote.leader_id.term));
    LogPosition {
        term: Term(term.saturating_add(TERM_STEP)),
        index: last.map_or(0, |id| id.index).saturating_add(1),
    }
}

#[cfg(test)]
mod tests;
