//! Implements openraft's log storage traits over the node's shared log.

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use openraft::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};

use crate::disk::is_bad_data;
use crate::raft_types::{CommittedLeaderId, Entry, LogId, Types, Vote, log_id, position};
use crate::wal::{Job, Log, Read, ReadProgress, ReadPurpose, Readers, Record, RecordKind};
use crate::{StateMachine, format};

/// The number of entry bytes read at a time.
const PAGE: usize = 4 << 20;

/// One replica's view of the shared log.
pub(crate) struct LogStore<M: StateMachine> {
    log: Log,
    replica: u64,
    damage: Damage,
    _of: PhantomData<fn() -> M>,
}

/// The delays before retrying a read that returned bad data, since the fault may be transient.
const RETRY_DELAYS: [Duration; 3] = [
    Duration::from_millis(10),
    Duration::from_millis(50),
    Duration::from_millis(200),
];

/// The corruption that a running replica has found in its log entries. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Damage(Arc<DamageState>);

#[derive(Debug, Default)]
struct DamageState {
    /// The first corruption error that the replica cannot recover from.
    why: OnceLock<String>,
    /// The index after the last applied entry.
    applied: ReadProgress,
}

impl Damage {
    /// Returns the reason why the replica cannot continue, if there is one.
    pub(crate) fn why(&self) -> Option<String> {
        self.0.why.get().cloned()
    }

    /// Records that all entries up to `index` are applied.
    pub(crate) fn applied(&self, index: u64) {
        self.0.applied.pass(index);
    }

    /// Returns the number of entries that are applied before the one at `index`.
    fn waiting_before(&self, index: u64) -> u64 {
        index.saturating_sub(self.0.applied.next())
    }

    /// Returns true if the entry at `index` is applied.
    pub(crate) fn has_applied(&self, index: u64) -> bool {
        index < self.0.applied.next()
    }
}

impl<M: StateMachine> LogStore<M> {
    pub(crate) fn new(log: Log, replica: u64) -> Self {
        Self::with_damage(log, replica, Damage::default())
    }

    /// Returns a view that records the corruption which it finds in `damage`.
    pub(crate) fn with_damage(log: Log, replica: u64, damage: Damage) -> Self {
        Self {
            log,
            replica,
            damage,
            _of: PhantomData,
        }
    }

    fn entry(read: Read) -> io::Result<Entry<M>> {
        let parsed = read.parsed;
        let parsed = parsed.and_then(|parsed| parsed.downcast::<M::Command>().ok());
        let payload = format::read_payload(read.form, read.payload, parsed);
        let payload = payload.map_err(io::Error::other)?;
        let log_id = LogId {
            leader_id: CommittedLeaderId::new(read.term),
            index: read.index,
        };
        Ok(openraft::Entry { log_id, payload })
    }

    /// Reads entries without parsing their commands. This blocks.
    pub(crate) fn read_blocking(
        &self,
        from: u64,
        to: u64,
        limit: usize,
    ) -> io::Result<Vec<Entry<M>>> {
        let found = self.log.read_blocking(self.replica, from, to, limit);
        found?.into_iter().map(Self::entry).collect()
    }

    async fn read(
        &self,
        from: u64,
        to: u64,
        limit: usize,
        why: ReadPurpose,
    ) -> io::Result<Vec<Entry<M>>> {
        let mut found = self.log.read(self.replica, from, to, limit, why).await;
        for pause in RETRY_DELAYS {
            if !found.as_ref().is_err_and(is_bad_data) {
                break;
            }
            self.log.pause(pause).await;
            found = self.log.read(self.replica, from, to, limit, why).await;
        }
        if let Err(error) = &found
            && is_bad_data(error)
        {
            // A paged read of an applied entry is for a follower. That follower will receive a new
            // snapshot instead, and until then there is nothing to send.
            if limit != usize::MAX && self.damage.has_applied(from) {
                if self.log.last_bad(self.replica).is_none() {
                    tracing::error!(
                        replica = self.replica, index = from, %error,
                        "a record of the log is damaged: a checkpoint replaces it"
                    );
                }
                self.log.note_bad(self.replica, from);
                return Ok(Vec::new());
            }
            self.damage.0.why.get_or_init(|| error.to_string());
        }
        found?.into_iter().map(Self::entry).collect()
    }

    /// Leaves out the command of an entry that is far from being applied, for its size.
    ///
    /// openraft reads a thousand entries ahead or more, whatever their size. The entry that is
    /// `n` places ahead keeps at most `PAGE / n` bytes, so all of them keep a few pages.
    fn limit_read_ahead(&self, mut entry: Entry<M>) -> Entry<M> {
        let ahead = self.damage.waiting_before(entry.log_id.index);
        if let EntryPayload::Normal(encoded) = &mut entry.payload
            && ahead.saturating_mul(encoded.bytes.len() as u64) > PAGE as u64
        {
            (encoded.bytes, encoded.command) = (Bytes::new(), None);
        }
        entry
    }

    /// Reads an entry again if [`Self::limit_read_ahead`] has left out its command.
    pub(crate) async fn complete(&self, entry: Entry<M>) -> io::Result<Entry<M>> {
        if !matches!(&entry.payload, EntryPayload::Normal(encoded) if encoded.bytes.is_empty()) {
            return Ok(entry);
        }
        let index = entry.log_id.index;
        let mut found = self
            .read(index, index + 1, PAGE, ReadPurpose::Apply)
            .await?;
        let found = found.pop().filter(|found| found.log_id == entry.log_id);
        found.ok_or_else(|| io::Error::other("the log lacks a committed entry"))
    }

    /// Truncates entries that conflict with this replica's snapshot, which ends at `last`.
    ///
    /// The snapshot's entries are committed, so the conflicting ones never were. Older releases did
    /// not sync the log before a snapshot, and could leave both on disk.
    pub(crate) async fn truncate_conflicts(&self, last: LogId) -> io::Result<()> {
        let term = self.log.term(self.replica, last.index);
        if term.is_none_or(|term| term >= last.leader_id.term) {
            return Ok(());
        }
        tracing::warn!(
            replica = self.replica,
            from = last.index,
            "removing entries that contradict a checkpoint"
        );
        let cut = Record::new(RecordKind::Truncation, 0, last.index);
        let job = Job::new(self.replica, vec![cut]);
        self.log.submit_and_wait(job).await
    }

    /// Returns the handle on which readers of this replica record corruption.
    pub(crate) fn damage(&self) -> Damage {
        self.damage.clone()
    }

    /// Tells the log's cache who reads this replica's entries. At first, that is the state machine.
    pub(crate) fn track_readers(&self) -> Readers {
        let readers = Readers::default();
        readers.add(&self.damage.0.applied);
        self.log.set_readers(self.replica, readers.clone());
        readers
    }

    async fn note(&self, record: Record) -> io::Result<()> {
        let mut job = Job::new(self.replica, vec![record]);
        job.urgent = false;
        self.log.submit(job).await
    }
}

impl<M: StateMachine> Clone for LogStore<M> {
    fn clone(&self) -> Self {
        Self {
            log: self.log.clone(),
            replica: self.replica,
            damage: self.damage.clone(),
            _of: PhantomData,
        }
    }
}

/// Converts `range` to half-open bounds.
fn ends(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(&at) => at,
        Bound::Excluded(&at) => at.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(&at) => at.saturating_add(1),
        Bound::Excluded(&at) => at,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl<M: StateMachine> RaftLogReader<Types<M>> for LogStore<M> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry<M>>> {
        let (from, to) = ends(&range);
        self.read(from, to, usize::MAX, ReadPurpose::Inspect).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry<M>>> {
        self.read(start, end, PAGE, ReadPurpose::Inspect).await
    }

    /// openraft uses this only to read the entries that it is about to apply.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry<M>>> + Send {
        let (from, to) = ends(&range);
        let store = self.clone();
        let pages = stream::try_unfold(from, move |next| {
            let store = store.clone();
            async move {
                if next >= to {
                    return Ok(None);
                }
                let entries = store.read(next, to, PAGE, ReadPurpose::Apply).await?;
                let next = entries.last().map(|entry| entry.log_id.index + 1);
                let page =
                    stream::iter(entries).map(move |entry| Ok(store.limit_read_ahead(entry)));
                Ok::<_, io::Error>(next.map(|next| (page, next)))
            }
        });
        Box::pin(pages.try_flatten())
    }

    /// Answers from the in-memory index. The default search would read an entry from disk at each
    /// step.
    async fn get_key_log_ids(&mut self, range: RangeInclusive<LogId>) -> io::Result<Vec<LogId>> {
        let (from, to) = (range.start().index, range.end().index);
        let ends = self.log.ends_of_terms(self.replica, from, to);
        Ok(ends.into_iter().map(log_id).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let vote = self.log.extent(self.replica).vote;
        let vote = vote.as_ref().map(format::read_vote).transpose();
        vote.map_err(io::Error::other)
    }
}

impl<M: StateMachine> RaftLogStorage<Types<M>> for LogStore<M> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types<M>>> {
        let extent = self.log.extent(self.replica);
        Ok(LogState {
            last_purged_log_id: extent.purged.map(log_id),
            last_log_id: extent.last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let record = Record::vote(format::vote(vote));
        let job = Job::new(self.replica, vec![record]);
        self.log.submit_and_wait(job).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let at = committed.map(|id| position(&id));
        self.note(Record::committed(at)).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.log.extent(self.replica).committed.map(log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types<M>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry<M>> + Send,
        I::IntoIter: Send,
    {
        let mut records = Vec::new();
        for entry in entries {
            let (form, bytes) = format::payload::<M>(&entry);
            let at = position(&entry.log_id);
            let mut record = Record::entry(at.term.0, at.index, form, bytes);
            if let EntryPayload::Normal(encoded) = entry.payload {
                let parsed = encoded.command;
                record.parsed = parsed.map(|command| command as Arc<dyn Any + Send + Sync>);
            }
            records.push(record);
        }
        let mut job = Job::new(self.replica, records);
        job.done = Some(Box::new(move |result| callback.io_completed(result)));
        self.log.submit(job).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |id| id.index + 1);
        let cut = Record::new(RecordKind::Truncation, 0, from);
        self.note(cut).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let purge = Record::new(RecordKind::Purge, upto.leader_id.term, upto.index);
        self.note(purge).await
    }
}

#[cfg(test)]
mod tests;
