//! Copies records between replicas, for a checkpoint that is being received and for healing.
//!
//! The receiving replica asks for ranges of entries and keys, and writes tables of its own. The
//! receiver's existing tables of messages are committed history, so it only asks for the messages
//! of later entries.

use std::any::Any;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fanfare_consensus::{OtherReplica, StateFiles};
use fanfare_core::healing::Rows;
use fanfare_host::run_blocking;
use fanfare_rpc::convert::stored::tables::{self as format, RecordsRequest, RecordsResponse};
use fanfare_store::{Directory, Kind, Table};
use futures_util::future::BoxFuture;

use super::job::Output;
use super::tables::{Listed, undecodable};
use super::{Archive, Fault, Tables};

/// After refusing a checkpoint that does not fit on the disk, a replica waits before it asks the
/// sender to count the retained bytes again. The wait is this delay plus the duration of the last
/// count.
const NO_ROOM_DELAY: Duration = Duration::from_secs(3);
/// The tables of an interrupted transfer are kept for this long.
const RESUME_TIMEOUT: Duration = Duration::from_secs(600);
/// A pull gives up after this many consecutive failed requests, but not before it has tried every
/// source.
const MAX_FAILURES: usize = 3;
/// How many times `wait_for_checkpoint` asks another replica whether the requested checkpoint has
/// been written, and the pause between the requests.
const CHECKPOINT_POLLS: (u32, Duration) = (40, Duration::from_millis(250));

/// Tables that were opened from the disk or pulled from another replica, and that reads do not use
/// until the replica has restored their checkpoint.
#[derive(Clone)]
pub(super) struct Staged {
    /// The tables that are ready so far. An interrupted transfer resumes after the entry
    /// `tables.through`.
    tables: Tables,
    /// The last log entry of the checkpoint for which the tables are staged. The tables may lack
    /// the messages that were trimmed or deleted up to this entry.
    checkpoint: u64,
    used_at: Duration,
}

/// What a replica has pulled from others so far.
pub(super) struct Pull {
    pub(super) output: Option<Output>,
    /// The key after which the pull continues.
    pub(super) after: Vec<u8>,
    /// The highest checkpoint entry that a source has reported. The pulled records may lack the
    /// messages that were trimmed or deleted up to this entry.
    pub(super) checkpoint: u64,
    /// True if the caller has already checked that all records fit on the disk. Otherwise the pull
    /// checks the free space for each response.
    pub(super) has_room: bool,
}

impl Pull {
    pub(super) fn new(output: Output) -> Self {
        Self {
            output: Some(output),
            after: Vec::new(),
            checkpoint: 0,
            has_room: false,
        }
    }
}

/// Shows in `Archive::to_copy` that a checkpoint is being pulled, until it is dropped.
struct Copying<'a>(&'a Archive);

impl<'a> Copying<'a> {
    /// `through` is the last entry whose messages the replica already has.
    fn begin(archive: &'a Archive, listed: &Listed, through: Option<u64>) -> Self {
        let tables = listed.tables.iter();
        let lacking =
            tables.filter(|one| one.kind == Kind::Rows || Some(*one.entries.end()) > through);
        *archive.to_copy.lock() = Some(lacking.map(|one| one.length).sum());
        Self(archive)
    }
}

impl Drop for Copying<'_> {
    fn drop(&mut self) {
        *self.0.to_copy.lock() = None;
    }
}

/// Returns a request for the messages of `entries` that are retained at a checkpoint.
pub(super) fn retained_in(
    entries: &RangeInclusive<u64>,
    checkpoint: Option<u64>,
) -> RecordsRequest {
    RecordsRequest {
        checkpoint,
        first_entry: *entries.start(),
        last_entry: *entries.end(),
        retained_only: true,
        ..RecordsRequest::default()
    }
}

impl Archive {
    pub(super) fn staged_tables(&self) -> Tables {
        let staged = self.staged.lock().clone();
        staged.map(|staged| staged.tables).unwrap_or_default()
    }

    fn stage(&self, tables: &Tables, checkpoint: u64) {
        *self.staged.lock() = Some(Staged {
            tables: tables.clone(),
            checkpoint,
            used_at: self.storage.clock.now(),
        });
    }

    fn drop_transfer_if(&self, is_over: impl FnOnce(&mut Staged) -> bool) {
        if self.staged.lock().take_if(is_over).is_some() {
            self.has_garbage.store(true, Ordering::SeqCst);
        }
    }

    /// Drops the staged tables if their checkpoint is at or before `through`, an entry that the
    /// replica has reached.
    pub(super) fn drop_transfer_through(&self, through: u64) {
        self.drop_transfer_if(|staged| staged.checkpoint <= through);
    }

    pub(super) fn drop_abandoned_transfer(&self) {
        let now = self.storage.clock.now();
        self.drop_transfer_if(|staged| now.saturating_sub(staged.used_at) > RESUME_TIMEOUT);
    }

    /// Fetches the records that `request` describes, starting after the key `pull.after`, and
    /// writes them to `pull.output`. Whenever a source fails, the pull continues with the next
    /// source.
    pub(super) async fn pull(
        self: &Arc<Self>,
        sources: &[OtherReplica],
        request: RecordsRequest,
        pull: &mut Pull,
    ) -> Result<(), Fault> {
        let clock = &*self.storage.clock;
        let (mut failures, mut why) = (0, "the shard has no other replica".to_owned());
        let mut turns = sources.iter().cycle().peekable();
        while let Some(source) = turns.peek().copied() {
            let (since, after) = (clock.now(), Bytes::copy_from_slice(&pull.after));
            let body = format::encode(&RecordsRequest {
                after,
                ..request.clone()
            });
            let body = match source.fetch(body).await {
                Ok(body) => body,
                Err(error) => {
                    (failures, why) = (failures + 1, error.to_string());
                    if failures >= MAX_FAILURES.max(sources.len()) {
                        break;
                    }
                    turns.next();
                    continue;
                }
            };
            failures = 0;
            let response: RecordsResponse = format::decode(&body).map_err(undecodable)?;
            let (keys, values) = (response.keys, response.values);
            let is_ordered = keys.is_sorted_by(|one, next| one < next)
                && keys.first().is_none_or(|first| first[..] > pull.after[..]);
            if keys.len() != values.len() || !is_ordered {
                return Err(undecodable("a response is out of order"));
            }
            let (mut output, bytes) = (pull.output.take(), body.len() as u64);
            let has_room = pull.has_room;
            let add = move |archive: &Self, _: &Directory| {
                if !has_room && !archive.storage.volume.has_room(bytes, true) {
                    archive.storage.wants_room.store(true, Ordering::Relaxed);
                    return Err(io::Error::from(io::ErrorKind::StorageFull).into());
                }
                if let Some(output) = &mut output {
                    (keys.iter().zip(&values))
                        .try_for_each(|(key, value)| output.add(key, value))?;
                }
                Ok(output)
            };
            pull.output = self.write(add).await?;
            pull.checkpoint = pull.checkpoint.max(response.checkpoint);
            if let Some(staged) = &mut *self.staged.lock() {
                staged.used_at = clock.now();
            }
            if let Some(left) = &mut *self.to_copy.lock() {
                *left = left.saturating_sub(bytes);
            }
            self.storage.metrics.history_received.add(bytes);
            self.storage.transfers.pace(clock, bytes, since).await;
            match response.resume_after {
                Some(key) => pull.after = key.to_vec(),
                None => return Ok(()),
            }
        }
        Err(Fault::Unavailable(why))
    }

    /// Makes a pulled table durable.
    pub(super) async fn finish(
        self: &Arc<Self>,
        pull: &mut Pull,
    ) -> Result<Option<Arc<Table>>, Fault> {
        let output = pull.output.take();
        let finish =
            move |_: &Self, _: &_| Ok(output.map(|mut output| output.finish()).transpose()?);
        Ok(self.write(finish).await?.flatten())
    }

    /// Fails unless the disk has room for the rows of the incoming checkpoint `listed`, and for its
    /// messages after the entry `through`. Returns true if space is so short that the sender must
    /// leave out the trimmed and deleted messages.
    async fn check_room(
        self: &Arc<Self>,
        (listed, through): (&Listed, Option<u64>),
        sender: &OtherReplica,
    ) -> Result<bool, Fault> {
        let has_room = |bytes: u64, uses_reserve: bool| {
            self.write(move |archive, _| Ok(archive.storage.volume.has_room(bytes, uses_reserve)))
        };
        let bytes = |kind: Kind, after: Option<u64>| -> u64 {
            let tables = listed.tables.iter().filter(|one| one.kind == kind);
            let tables = tables.filter(|one| Some(*one.entries.end()) > after);
            tables.map(|one| one.length).sum()
        };
        let rows = bytes(Kind::Rows, None);
        if has_room(rows + bytes(Kind::Messages, through), false).await? {
            return Ok(false);
        }
        let began = self.storage.clock.now();
        if began >= *self.count_again_at.lock() {
            let entries = through.map_or(0, |through| through + 1)..=listed.through;
            let request = retained_in(&entries, Some(listed.through));
            let retained = self.count_at(sender, request).await?;
            if has_room(rows + retained.map_or(0, |retained| retained.bytes), true).await? {
                return Ok(true);
            }
            // The incoming checkpoint does not fit on the disk, so drop all staged tables to let
            // their files be deleted.
            self.drop_transfer_through(u64::MAX);
            self.storage.wants_room.store(true, Ordering::Relaxed);
            let now = self.storage.clock.now();
            *self.count_again_at.lock() = now + NO_ROOM_DELAY + now.saturating_sub(began);
            // Ask the sender for a new checkpoint, which may retain fewer messages and fit on the
            // disk.
            if let Some(applied) = Self::applied_at(sender).await {
                self.wait_for_checkpoint(sender, applied).await;
            }
        }
        let why = "the disk has no room for the checkpoint: free some space, or retain less";
        Err(Fault::Unavailable(why.to_owned()))
    }

    /// Pulls all rows of the sender's checkpoint `listed`, and the messages that this replica
    /// lacks, into staged tables.
    async fn receive(
        self: &Arc<Self>,
        listed: &Listed,
        sender: OtherReplica,
    ) -> Result<Tables, Fault> {
        let own = self.tables();
        let staged = self.staged.lock().clone();
        let staged = staged.filter(|staged| staged.tables.through > own.through);
        // An interrupted transfer may have left tables for a later checkpoint than the one offered now.
        // They cannot serve the earlier checkpoint, because they may lack messages that it retains. Ask
        // the sender for a newer checkpoint, so that the tables need not be fetched again.
        if let Some(Staged { checkpoint, .. }) = staged
            && checkpoint > listed.through
            && self.wait_for_checkpoint(&sender, checkpoint).await
        {
            let why = "an interrupted transfer continues with the sender's next checkpoint";
            return Err(Fault::Unavailable(why.to_owned()));
        }
        let staged = staged.filter(|staged| staged.checkpoint <= listed.through);
        let staged = staged.map(|staged| staged.tables);
        let mut tables = staged.unwrap_or_else(|| Tables::clone(&own));
        let retained_only = self.check_room((listed, tables.through), &sender).await?;
        let _copying = Copying::begin(self, listed, tables.through);
        tables.rows.clear();
        tables.scrubbed_wall_ms = match tables.messages.is_empty() {
            true => listed.scrubbed_wall_ms,
            false => listed.scrubbed_wall_ms.min(tables.scrubbed_wall_ms),
        };
        self.has_garbage.store(true, Ordering::SeqCst);
        let messages = listed
            .tables
            .iter()
            .filter(|one| one.kind == Kind::Messages);
        let messages = messages.map(|one| (Kind::Messages, one.entries.clone()));
        let wanted: Vec<_> = messages.chain([(Kind::Rows, 0..=listed.through)]).collect();
        for (kind, entries) in wanted {
            let (mut first_entry, last_entry) = entries.into_inner();
            if kind == Kind::Messages {
                first_entry = first_entry.max(tables.through.map_or(0, |through| through + 1));
            }
            if first_entry > last_entry {
                continue;
            }
            let request = RecordsRequest {
                checkpoint: Some(listed.through),
                rows: kind == Kind::Rows,
                first_entry,
                last_entry,
                retained_only,
                ..RecordsRequest::default()
            };
            let mut pull = Pull::new(Output::new(self, kind, first_entry..=last_entry));
            self.pull(std::slice::from_ref(&sender), request, &mut pull)
                .await?;
            let table = self.finish(&mut pull).await?;
            match kind {
                Kind::Rows => tables.rows.extend(table),
                Kind::Messages => tables.messages.extend(table),
            }
            tables.through = Some(last_entry);
            if pull.checkpoint > listed.through {
                tables.complete_from = tables.complete_from.max(pull.checkpoint);
            }
            self.stage(&tables, listed.through);
        }
        Ok(tables)
    }

    /// Asks another replica to write a checkpoint that includes the entry `index`, and waits.
    /// Returns false if the replica has no such checkpoint in time.
    pub(crate) async fn wait_for_checkpoint(&self, other: &OtherReplica, index: u64) -> bool {
        let no_entries = format::encode(&RecordsRequest {
            first_entry: index + 1,
            last_entry: index,
            ..RecordsRequest::default()
        });
        for _ in 0..CHECKPOINT_POLLS.0 {
            if other.fetch(no_entries.clone()).await.is_ok() {
                return true;
            }
            self.storage.clock.sleep(CHECKPOINT_POLLS.1).await;
        }
        false
    }

    /// Returns the last entry that another replica has applied.
    pub(crate) async fn applied_at(other: &OtherReplica) -> Option<u64> {
        Some(Self::ask(other).await?.applied)
    }

    /// Asks another replica whether its tables of rows are damaged.
    pub(crate) async fn rows_at(other: &OtherReplica) -> Rows {
        match Self::ask(other).await {
            Some(response) if response.is_blocked => Rows::Blocking,
            Some(response) if response.has_damaged_rows => Rows::Damaged,
            Some(_) => Rows::Sound,
            None => Rows::Unknown,
        }
    }

    /// Asks another replica for an empty range of records, to get the status that every response
    /// carries. Returns `None` if the request fails or the response cannot be decoded.
    async fn ask(other: &OtherReplica) -> Option<RecordsResponse> {
        let no_entries = RecordsRequest {
            first_entry: 1,
            ..RecordsRequest::default()
        };
        let body = other.fetch(format::encode(&no_entries)).await.ok()?;
        format::decode(&body).ok()
    }

    fn open_directory(
        &self,
        dir: &Path,
        listed: Option<&Listed>,
    ) -> io::Result<(Directory, Vec<Arc<Table>>)> {
        let (disk, cache) = (&self.storage.volume.disk, &self.storage.cache);
        let listings = listed.map_or(&[][..], |listed| &listed.tables);
        Directory::open(Arc::clone(disk), Arc::clone(cache), dir, listings)
    }
}

impl StateFiles for Archive {
    fn open(&self, dir: &Path, first_block: Option<&Bytes>) -> io::Result<()> {
        let listed = first_block.map(Listed::decode).transpose()?.flatten();
        let (directory, tables) = self.open_directory(dir, listed.as_ref())?;
        *self.directory.lock() = Some(Arc::new(directory));
        if let Some(listed) = listed {
            self.stage(&listed.with(tables), listed.through);
        }
        Ok(())
    }

    fn copy_to(&self, dir: &Path) -> io::Result<()> {
        let (directory, _) = self.open_directory(dir, None)?;
        let mut tables = Tables::clone(&self.tables());
        // Reset `complete_from`, the log index until which missing messages are tolerated. The copy
        // is for a new raft group, in whose log an index of the old group means nothing.
        tables.complete_from = 0;
        for table in tables.rows.iter_mut().chain(&mut tables.messages) {
            *table = directory.import(table)?;
        }
        *self.directory.lock() = Some(Arc::new(directory));
        *self.tables.write() = Arc::new(tables);
        Ok(())
    }

    fn pin(&self) -> Arc<dyn Any + Send + Sync> {
        let tables = Arc::clone(&self.listed.lock());
        let mut pinned = self.pinned.lock();
        pinned.retain(|old| old.strong_count() > 0);
        pinned.push(Arc::downgrade(&tables));
        tables
    }

    fn fetch(
        self: Arc<Self>,
        first_block: Bytes,
        sender: OtherReplica,
    ) -> BoxFuture<'static, Result<Option<Bytes>, String>> {
        Box::pin(async move {
            let listed = Listed::decode(&first_block).map_err(|error| error.to_string())?;
            // Skip a checkpoint that is older than this replica's tables, because such a checkpoint
            // is never installed. Accept a checkpoint at the same entry as the tables, which serves
            // to replace damaged rows.
            let Some(listed) = listed.filter(|new| Some(new.through) >= self.tables().through)
            else {
                return Ok(None);
            };
            let tables = self.receive(&listed, sender).await;
            Ok(Some(tables.map_err(|fault| fault.to_string())?.block()))
        })
    }

    fn serve(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        Box::pin(async move {
            let request = format::decode(&request).map_err(|error| error.to_string())?;
            let archive = Arc::clone(&self);
            let respond = move || Ok(format::encode(&archive.respond(&request)?));
            let response = self.storage.read_cold(false, respond).await;
            response.map_err(|fault| fault.to_string())
        })
    }

    fn close(self: Arc<Self>) -> BoxFuture<'static, ()> {
        self.is_closed.store(true, Ordering::SeqCst);
        Box::pin(async move {
            let disk = Arc::clone(&self.storage.volume.disk);
            // Take the lock to wait for running writes. An error can be ignored: it means that the
            // runtime is shutting down, which ends all writes too.
            drop(run_blocking(&*disk, move || drop(self.writing.write())).await);
        })
    }
}
