//! Copies one shard: pins a checkpoint at one of its replicas, and uploads that with its tables.
//!
//! A file becomes visible only after all of it has been checked, so a damaged replica never replaces
//! a good table.

use std::time::Duration;

use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::pins::IDLE_TIMEOUT;
use fanfare_host::within;
use fanfare_rpc::snapshots::{PinId, PinRequest, ReadRequest, ReleaseRequest, Source};
use futures_util::stream::{self, StreamExt as _};
use xxhash_rust::xxh3::Xxh3;

use super::sources::Attempts;
use super::{Creation, Uploads};
use crate::calls::{CallFailure, REPLICA_TIMEOUT};
use crate::checkpoint::{CheckpointCheck, Contents, Table};
use crate::error::Error;
use crate::layout;
use crate::manifest::{Hex, ShardCopy, StoredFile};
use crate::repository::CONCURRENT_REQUESTS;
use crate::store::Upload;

/// The most that one call reads.
const CHUNK: u64 = 1 << 20;
/// How long a replica may take to catch up and to write its checkpoint.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(180);
/// Once one shard has been awaited in vain, the others have had that time too.
const LATER_LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const NO_REPLICA_ADVICE: &str = "A node needs some free space to be copied. If its disk is full, \
                                 enlarge it, or save the topics with `fanfare export`";
/// The pause before a shard starts again.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// A pin that is not released in this time ends by itself.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why an attempt has ended early.
enum Stop {
    /// Another replica would not help.
    Fatal(Error),
    Replica {
        why: String,
        /// A table that the replica should verify.
        suspect_table: Option<u64>,
    },
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

impl Stop {
    fn replica(why: impl Into<String>, suspect_table: Option<u64>) -> Self {
        let why = why.into();
        Self::Replica { why, suspect_table }
    }
}

impl Creation<'_> {
    /// Copies a shard, from `previous` if that replica can provide it. Returns `None` if none can.
    pub(super) async fn copy_shard(
        &self,
        shard: ShardId,
        previous: Option<ReplicaId>,
    ) -> Result<Option<ShardCopy>, Error> {
        let (part, mut attempts) = (format!("shard {shard}"), Attempts::new(shard, previous));
        loop {
            let locate = || self.admin.locate_shard(shard);
            let located = self
                .calls
                .repeat(&part, self.leader_timeout.get(), locate)
                .await;
            let located = match located {
                Err(CallFailure::TimedOut(why)) => {
                    self.leader_timeout.set(LATER_LEADER_TIMEOUT);
                    self.left_out.borrow_mut().insert(shard, why);
                    return Ok(None);
                }
                located => located.map_err(|failure| failure.into_error(&part))?,
            };
            let Some(source) = attempts.choose(&located.sources) else {
                let why = format!("{}. {NO_REPLICA_ADVICE}", attempts.reasons());
                self.left_out.borrow_mut().insert(shard, why);
                return Ok(None);
            };
            let attempt = Attempt::new(self, shard, source, located.index);
            let is_hopeless =
                attempts.count(source) == 0 && self.silent.borrow().contains(&source.node);
            let timeout = if is_hopeless {
                Duration::ZERO
            } else {
                REPLICA_TIMEOUT
            };
            match Box::pin(attempt.run(timeout)).await {
                Ok(copy) => {
                    self.advance(1, 0);
                    return Ok(Some(copy));
                }
                Err(Stop::Fatal(error)) => return Err(error),
                Err(Stop::Replica { why, .. }) => {
                    (self.observer).note(&format!("{} has failed: {why}", attempt.part));
                    attempts.fail(source, &why);
                }
            }
            self.calls.clock.sleep(RESTART_DELAY).await;
        }
    }
}

/// The copy of a shard from one replica.
struct Attempt<'a> {
    creation: &'a Creation<'a>,
    request: PinRequest,
    /// Names the shard and the node in messages.
    part: String,
}

/// A file that has been read and written, and is not visible yet.
struct Transferred {
    upload: Box<dyn Upload>,
    hash: Hex,
}

impl<'a> Attempt<'a> {
    fn new(creation: &'a Creation<'a>, shard: ShardId, source: &Source, index: u64) -> Self {
        let pin = PinId {
            node: source.node,
            number: creation.repository.rng.next_u64(),
        };
        let request = PinRequest {
            pin,
            shard,
            replica: source.replica,
            index,
        };
        Self {
            creation,
            request,
            part: format!("shard {shard} on {}", source.node_name),
        }
    }

    /// `timeout` is how long the replica may be unreachable at the start.
    async fn run(&self, timeout: Duration) -> Result<ShardCopy, Stop> {
        let copied = match self.pin(timeout).await {
            Err(stop) => Err(stop),
            Ok(checkpoint_bytes) => tokio::select! { biased;
                copied = self.copy_files(checkpoint_bytes) => copied,
                stop = self.keep_pin() => Err(stop),
            },
        };
        let release = ReleaseRequest {
            pin: self.request.pin,
            suspect_table: match &copied {
                Err(Stop::Replica { suspect_table, .. }) => *suspect_table,
                Ok(_) | Err(Stop::Fatal(_)) => None,
            },
        };
        let released = Box::pin(self.creation.admin.release_pin(release));
        drop(within(self.creation.calls.clock, RELEASE_TIMEOUT, released).await);
        copied
    }

    /// Converts the failure of a call about the pin, or about one of its tables.
    fn stop(&self, failure: CallFailure, table: Option<u64>) -> Stop {
        match failure {
            CallFailure::Refused(_) | CallFailure::NoNode(_) => {
                failure.into_error(&self.part).into()
            }
            CallFailure::PinFailed(why) => Stop::replica(why, table),
            CallFailure::TimedOut(why) => {
                (self.creation.silent.borrow_mut()).insert(self.request.pin.node);
                Stop::replica(why, None)
            }
        }
    }

    /// Waits until the replica has pinned a checkpoint, and returns its length.
    async fn pin(&self, timeout: Duration) -> Result<u64, Stop> {
        let Creation { admin, calls, .. } = self.creation;
        let deadline = calls.clock.now() + CHECKPOINT_TIMEOUT;
        // The node waits a moment before it responds, so this needs no pause.
        while calls.clock.now() < deadline {
            let status = calls.repeat(&self.part, timeout, || admin.pin_shard(self.request));
            let status = status.await.map_err(|failure| self.stop(failure, None))?;
            if let Some(length) = status.checkpoint_bytes {
                return Ok(length);
            }
            self.creation.advance(0, 0);
        }
        Err(Stop::replica("it has written no checkpoint in time", None))
    }

    /// Keeps the pin from ending while the store is slow. Returns if it has ended all the same.
    async fn keep_pin(&self) -> Stop {
        let Creation { admin, calls, .. } = self.creation;
        let request = ReadRequest {
            pin: self.request.pin,
            table: None,
            offset: 0,
            max_bytes: 0,
        };
        loop {
            calls.clock.sleep(IDLE_TIMEOUT / 3).await;
            let kept = calls.repeat(&self.part, REPLICA_TIMEOUT, || admin.read_pin(request));
            if let Err(failure) = kept.await {
                return self.stop(failure, None);
            }
        }
    }

    async fn copy_files(&self, checkpoint_bytes: u64) -> Result<ShardCopy, Stop> {
        let (checkpoint, contents) = self.copy_checkpoint(checkpoint_bytes).await?;
        for table in self.tables_to_upload(&contents.tables).await {
            let (file, id) = (&table.file, Some(table.id));
            let copied = self
                .transfer(id, &file.path, file.length, |_| Ok(()))
                .await?;
            if copied.hash != file.hash {
                return Err(Stop::replica("one of its files is damaged", id));
            }
            let finished = copied.upload.finish().await;
            finished.map_err(Error::of_store("write", &file.path))?;
        }
        Ok(ShardCopy {
            shard: self.request.shard.0,
            replica: self.request.replica.0,
            entry: contents.entry,
            digest: contents.digest,
            checkpoint,
            tables: contents
                .tables
                .into_iter()
                .map(|table| table.file)
                .collect(),
        })
    }

    async fn copy_checkpoint(&self, length: u64) -> Result<(StoredFile, Contents), Stop> {
        let shard = self.request.shard.0;
        let path = layout::checkpoint(self.creation.id, shard);
        let bad =
            |why: String| Stop::replica(format!("its checkpoint cannot be used: {why}"), None);
        let mut check = Box::<CheckpointCheck>::default();
        let copied = self.transfer(None, &path, length, |chunk| check.push(chunk).map_err(bad));
        let Transferred { upload, hash } = copied.await?;
        let contents = check.finish(shard).map_err(bad)?;
        if contents.entry < self.request.index {
            return Err(bad("it lacks acknowledged entries".to_owned()));
        }
        (upload.finish().await).map_err(Error::of_store("write", &path))?;
        Ok((StoredFile { path, length, hash }, contents))
    }

    async fn tables_to_upload<'t>(&self, tables: &'t [Table]) -> Vec<&'t Table> {
        if self.creation.uploads == Uploads::All {
            return tables.iter().collect();
        }
        let repository = self.creation.repository;
        let probes = stream::iter(tables).map(|table| repository.probe(&table.file));
        let probes: Vec<Result<(), Error>> = probes.buffered(CONCURRENT_REQUESTS).collect().await;
        let mut errors = probes.iter().filter_map(|probe| probe.as_ref().err());
        if let Some(error) = errors.find(|error| matches!(error, Error::Store { .. })) {
            let shard = self.request.shard;
            self.creation.observer.note(&format!(
                "warning: uploading the unreadable files of shard {shard} again: {error}"
            ));
        }
        let failed = tables
            .iter()
            .zip(probes)
            .filter(|(_, probe)| probe.is_err());
        failed.map(|(table, _)| table).collect()
    }

    /// Writes the table with this ID, or else the checkpoint, to `path`. `check` sees each chunk.
    async fn transfer(
        &self,
        table: Option<u64>,
        path: &str,
        length: u64,
        mut check: impl FnMut(&[u8]) -> Result<(), Stop>,
    ) -> Result<Transferred, Stop> {
        let Creation { admin, calls, .. } = self.creation;
        let upload = self.creation.repository.store.begin(path).await;
        let mut upload = upload.map_err(Error::of_store("write", path))?;
        let (mut offset, mut hash) = (0, Box::<Xxh3>::default());
        while offset < length {
            let request = ReadRequest {
                pin: self.request.pin,
                table,
                offset,
                max_bytes: CHUNK.min(length - offset),
            };
            let read = calls.repeat(&self.part, REPLICA_TIMEOUT, || admin.read_pin(request));
            let chunk = read
                .await
                .map_err(|failure| self.stop(failure, table))?
                .data;
            let bytes = chunk.len() as u64;
            if bytes == 0 || bytes > request.max_bytes {
                return Err(Stop::replica(
                    "one of its files has the wrong length",
                    table,
                ));
            }
            check(&chunk)?;
            hash.update(&chunk);
            (upload.write(chunk).await).map_err(Error::of_store("write", path))?;
            offset += bytes;
            self.creation.advance(0, bytes);
        }
        let hash = Hex(hash.digest128());
        Ok(Transferred { upload, hash })
    }
}
