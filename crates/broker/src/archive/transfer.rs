//! Copies records between replicas, for a checkpoint that is being received and for healing.
//!
//! The replica that needs them asks for ranges of entries and keys, and writes tables of its own.
//! Its existing tables of messages are committed history, so it only asks for later entries.

use std::any::Any;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fanfare_consensus::{OtherReplica, StateFiles};
use fanfare_host::run_blocking;
use fanfare_rpc::convert::stored::tables::{self as format, RecordsRequest, RecordsResponse};
use fanfare_store::{Access, Directory, Kind, Merge, Record, Table};
use futures_util::future::BoxFuture;

use super::job::Output;
use super::tables::{Listed, undecodable};
use super::{Archive, Fault, Tables};

/// A response ends after this many bytes of records, or after reading eight times as many.
const RESPONSE_BYTES: usize = 1 << 20;
/// The tables of an interrupted transfer are kept for this long.
const RESUME_TIMEOUT: Duration = Duration::from_secs(600);
/// The number of failed requests after which a transfer ends.
const MAX_FAILURES: usize = 3;
/// How often a receiver asks whether the sender has a later checkpoint, and the pause in between.
const CHECKPOINT_POLLS: (u32, Duration) = (40, Duration::from_millis(250));

/// The tables for a checkpoint that is not restored yet.
#[derive(Clone)]
pub(super) struct Staged {
    /// They have all messages up to `tables.through`.
    tables: Tables,
    /// The last entry of the checkpoint. The tables may lack what was gone by then.
    checkpoint: u64,
    used_at: Duration,
}

/// What a replica has pulled from others so far.
pub(super) struct Pull {
    pub(super) output: Option<Output>,
    /// The last key that needs no more attention.
    pub(super) after: Vec<u8>,
    /// The latest checkpoint that records are from.
    pub(super) checkpoint: u64,
}

impl Pull {
    pub(super) fn new(output: Output) -> Self {
        Self {
            output: Some(output),
            after: Vec::new(),
            checkpoint: 0,
        }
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

    /// Drops the staged tables, if the replica has reached their checkpoint with entry `through`.
    pub(super) fn drop_transfer_through(&self, through: u64) {
        self.drop_transfer_if(|staged| staged.checkpoint <= through);
    }

    pub(super) fn drop_abandoned_transfer(&self) {
        let now = self.storage.clock.now();
        self.drop_transfer_if(|staged| now.saturating_sub(staged.used_at) > RESUME_TIMEOUT);
    }

    /// Adds the records after `pull.after` that `request` describes to the output. Whenever a
    /// source fails, the next one continues.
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
            let add = move |archive: &Self, _: &Directory| {
                if !archive.storage.volume.has_room(bytes, true) {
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

    /// Fetches what the checkpoint `listed` has and this replica lacks, and stages the result.
    async fn receive(
        self: &Arc<Self>,
        listed: &Listed,
        sender: OtherReplica,
    ) -> Result<Tables, Fault> {
        let own = self.tables();
        let staged = self.staged.lock().clone();
        let staged = staged.filter(|staged| staged.tables.through > own.through);
        // The staged tables are of no use for an earlier checkpoint, which a new leader may have.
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
            self.stage(&tables, listed.through);
        }
        Ok(tables)
    }

    /// Asks another replica for a checkpoint that has the entry `index`. Returns false if it has not
    /// written one in time.
    pub(super) async fn wait_for_checkpoint(&self, other: &OtherReplica, index: u64) -> bool {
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
        let no_entries = RecordsRequest {
            first_entry: 1,
            ..RecordsRequest::default()
        };
        let body = other.fetch(format::encode(&no_entries)).await.ok()?;
        Some(format::decode::<RecordsResponse>(&body).ok()?.applied)
    }

    /// Returns the tables from which a request is served.
    fn source(&self, request: &RecordsRequest) -> Result<Arc<Tables>, Fault> {
        let tables = self.tables();
        let Some(checkpoint) = request.checkpoint else {
            if tables.through.unwrap_or(0) >= request.last_entry {
                return Ok(tables);
            }
            self.is_flush_wanted.store(true, Ordering::Relaxed);
            let why = "the other replica has not written these entries to its files yet";
            return Err(Fault::Unavailable(why.to_owned()));
        };
        let pinned = self.pinned.lock().clone();
        let mut known =
            std::iter::once(tables).chain(pinned.iter().filter_map(|one| one.upgrade()));
        let found = known.find(|tables| tables.through == Some(checkpoint));
        found.ok_or_else(|| Fault::Unavailable("the checkpoint has been replaced".to_owned()))
    }

    /// Reads the next records that another replica wants. This blocks.
    pub(super) fn respond(&self, request: &RecordsRequest) -> Result<RecordsResponse, Fault> {
        let tables = self.source(request)?;
        let entries = request.first_entry..=request.last_entry;
        let overlaps = |table: &&Arc<Table>| {
            let own = &table.listing().entries;
            own.start().max(entries.start()) <= own.end().min(entries.end())
        };
        let inputs = match request.rows {
            true => tables.rows.clone(),
            false => tables.messages.iter().filter(overlaps).cloned().collect(),
        };
        let mut response = RecordsResponse {
            checkpoint: tables.through.unwrap_or(0),
            applied: *self.applied.borrow(),
            ..RecordsResponse::default()
        };
        let from = [&request.after[..], &[0]].concat();
        let (mut read, mut taken) = (0, 0);
        let records = match request.skips_damage {
            true => Merge::readable(&inputs, &from),
            false => Merge::new(&inputs, &from, Access::Uncached),
        };
        for record in records {
            let Record { key, value } = match record.map_err(|error| tables.fault(&error)) {
                Ok(record) => record,
                Err(fault) => {
                    self.note(&fault);
                    // The next request fails, and another replica continues from there.
                    return response
                        .resume_after
                        .is_some()
                        .then_some(response)
                        .ok_or(fault);
                }
            };
            if !request.through.is_empty() && key[..] > request.through[..] {
                break;
            }
            let is_wanted = match request.rows {
                true => !value.is_empty(),
                false => {
                    entries.contains(&format::decode_stamp(&value).map_err(undecodable)?.entry)
                }
            };
            let (bytes, key) = (key.len() + value.len(), Bytes::from(key));
            read += bytes;
            if is_wanted {
                taken += bytes;
                response.keys.push(key.clone());
                response.values.push(value);
            }
            response.resume_after = Some(key);
            if taken >= RESPONSE_BYTES || read >= 8 * RESPONSE_BYTES {
                return Ok(response);
            }
        }
        response.resume_after = None;
        Ok(response)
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
            // Raft ignores a checkpoint that this replica has already passed.
            let Some(listed) = listed.filter(|new| Some(new.through) > self.tables().through)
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
            // An error means that the runtime is shutting down, which ends all writes too.
            drop(run_blocking(&*disk, move || drop(self.writing.write())).await);
        })
    }
}
