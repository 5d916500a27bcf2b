//! Adapts the caller's state machine to openraft, and tracks the last applied entry and the
//! membership.
//!
//! A restart restores the latest snapshot and replays the log after it.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures_util::stream::{Stream, StreamExt as _};
use openraft::EntryPayload;
use openraft::storage::{
    EntryResponder, RaftLogReader as _, RaftSnapshotBuilder, RaftStateMachine,
};
use parking_lot::Mutex;
use tokio::task::coop::consume_budget;

use crate::disk::blocking;
use crate::raft_types::{
    ApplyResult, CommittedLeaderId, Entry, LogId, Membership, SnapshotMeta, StoredMembership,
    Types, position,
};
use crate::snapshot::{SnapshotFile, Snapshots, WriteSpeed};
use crate::storage::{Damage, LogStore};
use crate::wal::RECORD_HEAD;
use crate::{Codec, FrozenState, Log, StateMachine};

pub(crate) type Snapshot = openraft::Snapshot<CommittedLeaderId, Membership, SnapshotFile>;

pub(crate) type Raft<M> = openraft::Raft<Types<M>, Machine<M>>;

/// The caller's state machine, with its last applied entry.
pub(crate) struct Machine<M: StateMachine> {
    /// The mutex lets a blocking thread restore the state. Nothing else locks it during a restore.
    machine: Arc<Mutex<M>>,
    codec: Arc<dyn Codec<M::Command>>,
    snapshots: Snapshots,
    log: Log,
    replica: u64,
    applied: Option<LogId>,
    /// The last entry that openraft has passed on. It is after `applied` only during a stall.
    offered: Option<LogId>,
    is_stalled: bool,
    members: StoredMembership,
    /// Receives the last applied index.
    damage: Damage,
}

/// A copy of the state as of one log entry.
pub(crate) struct Frozen {
    pub(crate) meta: SnapshotMeta,
    pub(crate) state: Box<dyn FrozenState>,
    /// The number of log bytes that a snapshot of this state replaces.
    pub(crate) logged: u64,
}

impl<M: StateMachine> Machine<M> {
    /// Wraps `machine` for one replica, given its snapshots and the node's log.
    pub(crate) fn new(
        machine: M,
        codec: Arc<dyn Codec<M::Command>>,
        (snapshots, log, replica): (Snapshots, Log, u64),
        damage: Damage,
    ) -> Self {
        Self {
            machine: Arc::new(Mutex::new(machine)),
            codec,
            snapshots,
            log,
            replica,
            applied: None,
            offered: None,
            is_stalled: false,
            members: StoredMembership::default(),
            damage,
        }
    }

    /// Returns a copy of the current state that can be written while entries are applied, or `None`
    /// if the latest snapshot is up to date and `even_if_known` is false.
    pub(crate) fn freeze(&self, even_if_known: bool) -> io::Result<Option<Frozen>> {
        let growth = self.snapshots.growth();
        let current = self.snapshots.current();
        let known = current.is_some_and(|file| file.meta.last_log_id >= self.applied);
        if self.applied.is_none() || (known && !even_if_known && !growth.is_damaged()) {
            return Ok(None);
        }
        Ok(Some(Frozen {
            meta: self.meta(),
            state: caught(|| self.machine.lock().freeze())?,
            logged: growth.logged(),
        }))
    }

    /// Applies an entry, or stalls the replica if the entry needs a damaged part of the state.
    async fn apply_entry(&mut self, entry: Entry<M>) -> io::Result<Option<M::Outcome>> {
        let at = position(&entry.log_id);
        let outcome = match entry.payload {
            EntryPayload::Blank => caught(|| self.machine.lock().apply(at, None)),
            EntryPayload::Normal(mut encoded) => {
                let bytes = encoded.bytes.len() as u64;
                let command = encoded.parse(self.codec.as_ref());
                let command = command.map_err(io::Error::other)?;
                let work = caught(|| self.machine.lock().prepare(command))?;
                if let Some(work) = work
                    && let Err(error) = work.await
                {
                    let has_others = self.members.voter_ids().any(|id| id != self.replica);
                    if error.kind() != io::ErrorKind::InvalidData || !has_others {
                        return Err(error);
                    }
                    self.stall();
                    return Ok(None);
                }
                self.snapshots.growth().add(bytes);
                caught(|| self.machine.lock().apply(at, Some(command)))
            }
            EntryPayload::Membership(members) => {
                self.members = StoredMembership::new(Some(entry.log_id), members);
                caught(|| self.machine.lock().apply(at, None))
            }
        }?;
        self.snapshots.growth().add(RECORD_HEAD as u64);
        self.applied = Some(entry.log_id);
        self.damage.applied(entry.log_id.index);
        Ok(outcome)
    }

    /// Skips all further entries, until [`Self::resume`] or the leader's next snapshot.
    pub(crate) fn stall(&mut self) {
        self.is_stalled = true;
        self.snapshots.stall().set(true);
    }

    /// Applies the skipped entries. The replica counts as stalled until it has applied all of them.
    pub(crate) async fn resume(&mut self) -> io::Result<()> {
        let mut log = self.entries();
        let after = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        self.is_stalled = false;
        while self.applied < self.offered {
            let (from, to) = (after(self.applied), after(self.offered));
            let entries = log.limited_get_log_entries(from, to).await?;
            if entries.first().map(|entry| entry.log_id.index) != Some(from) {
                return Err(io::Error::other("the log lacks an entry that was skipped"));
            }
            for entry in entries {
                consume_budget().await;
                self.apply_entry(entry).await?;
                if self.is_stalled {
                    return Ok(());
                }
            }
        }
        self.snapshots.stall().set(false);
        Ok(())
    }

    /// Replaces the state of a stalled replica by a snapshot. Returns false, without a change, unless
    /// that ends at the last applied entry or at a skipped one.
    pub(crate) async fn replace_state(&mut self, snapshot: SnapshotFile) -> io::Result<bool> {
        let fits = (self.applied..=self.offered).contains(&snapshot.meta.last_log_id);
        if !(self.is_stalled && fits) {
            return Ok(false);
        }
        self.restore(snapshot).await.map(|()| true)
    }

    /// Makes a snapshot the latest one, and restores the state from it.
    async fn restore(&mut self, snapshot: SnapshotFile) -> io::Result<()> {
        let meta = snapshot.meta.clone();
        let (snapshots, received) = (self.snapshots.clone(), !self.snapshots.has(&snapshot));
        if received {
            self.log.settled(self.replica).await?;
        }
        let machine = Arc::clone(&self.machine);
        let disk = Arc::clone(&self.snapshots.share().disk);
        blocking(&*disk, move || {
            let kept = snapshots.adopt(&snapshot).inspect_err(|error| {
                // openraft stops the replica on any error here, and only a node restart brings it
                // back. `Interrupted` just means that the store is closing.
                if error.kind() != io::ErrorKind::Interrupted {
                    (snapshots.share().on_poison)(error);
                }
            })?;
            kept.restore(&mut *machine.lock())
        })
        .await?;
        self.applied = meta.last_log_id;
        if let Some(last) = meta.last_log_id {
            self.damage.applied(last.index);
        }
        self.members = meta.last_membership;
        let growth = self.snapshots.growth();
        growth.taken(growth.logged());
        if received {
            self.snapshots.share().metrics.snapshots_installed.inc();
        }
        Ok(())
    }

    fn entries(&self) -> LogStore<M> {
        LogStore::with_damage(self.log.clone(), self.replica, self.damage.clone())
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.members.clone(),
        }
    }
}

/// Turns a panic in the caller's state machine into an error, which stops the replica immediately.
/// Otherwise only openraft's worker would die, and that would go unnoticed until the next command.
fn caught<T>(work: impl FnOnce() -> T) -> io::Result<T> {
    let done = catch_unwind(AssertUnwindSafe(work));
    done.map_err(|_| io::Error::other("the state machine panicked"))
}

impl<M: StateMachine> RaftStateMachine<Types<M>> for Machine<M> {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types<M>>>> + Unpin + Send,
    {
        let log = self.entries();
        while let Some(next) = entries.next().await {
            // Cached entries are always ready, so yield regularly to let other tasks run.
            consume_budget().await;
            let (entry, responder) = next?;
            self.offered = Some(entry.log_id);
            let outcome = if self.is_stalled {
                None
            } else {
                self.apply_entry(log.complete(entry).await?).await?
            };
            if let Some(responder) = responder {
                responder.send(ApplyResult::new(outcome));
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let (meta, snapshots) = (self.meta(), self.snapshots.clone());
        Builder {
            work: Mutex::new(Some(match self.snapshots.prepared() {
                Some(file) => Work::Done(file),
                None => Work::Write(self.machine.lock().freeze()),
            })),
            meta,
            snapshots,
            log: self.log.clone(),
            replica: self.replica,
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        if snapshot.meta != *meta {
            let text = "a checkpoint does not match its header";
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.restore(snapshot).await?;
        (self.offered, self.is_stalled) = (self.applied, false);
        self.snapshots.stall().set(false);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.current().map(|file| Snapshot {
            meta: file.meta.clone(),
            snapshot: file,
        }))
    }
}

/// Gives openraft the snapshot that was prepared for it, or writes one from a frozen state.
pub(crate) struct Builder {
    /// The first build takes this. It is in a mutex because openraft requires `Sync`.
    work: Mutex<Option<Work>>,
    meta: SnapshotMeta,
    snapshots: Snapshots,
    log: Log,
    replica: u64,
}

enum Work {
    Done(SnapshotFile),
    Write(Box<dyn FrozenState>),
}

impl<M: StateMachine> RaftSnapshotBuilder<Types<M>> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let work = self.work.get_mut();
        let file = match work.take() {
            None => return Err(io::Error::other("this checkpoint was already built")),
            Some(Work::Done(file)) => file,
            Some(Work::Write(mut state)) => {
                self.log.settled(self.replica).await?;
                let (snapshots, meta) = (self.snapshots.clone(), self.meta.clone());
                let disk = Arc::clone(&self.snapshots.share().disk);
                let write = move || snapshots.write(&meta, state.as_mut(), WriteSpeed::Unthrottled);
                blocking(&*disk, write).await?
            }
        };
        Ok(Snapshot {
            meta: file.meta.clone(),
            snapshot: file,
        })
    }
}
