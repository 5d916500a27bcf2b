//! Takes a snapshot: copies the shards, then the view, and writes the manifest last.
//!
//! The view comes after the shards, so that no shard has newer rules or hooks than it.

mod shard;
mod sources;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_client::Admin;
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_rpc::convert::stored::decode_view;
use fanfare_rpc::snapshots::{FinishedSnapshot, SnapshotStart};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use crate::calls::{Calls, LEADER_TIMEOUT};
use crate::error::Error;
use crate::id::SnapshotId;
use crate::layout;
use crate::lock::{Holder, Lock};
use crate::manifest::{Hex, Manifest, ShardCopy, StoredFile};
use crate::observer::{Done, Observer};
use crate::repository::Repository;

/// The number of shards that are copied at once.
const CONCURRENT_SHARDS: usize = 2;
/// The least time between the starts of two shards. Each writes and syncs a checkpoint, and a burst
/// of those would delay acks.
const SHARD_INTERVAL: Duration = Duration::from_millis(200);

/// The tables that a snapshot uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uploads {
    /// Those that the repository lacks, or has with the wrong length.
    Missing,
    /// All, which also heals the snapshots that share them.
    All,
}

/// A snapshot that has just been taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    pub manifest: Manifest,
    /// The size of the files that were written, without the manifest.
    pub uploaded_bytes: u64,
}

/// Takes a snapshot of everything that the cluster has acknowledged so far.
pub async fn create(
    repository: &Repository,
    admin: &Admin,
    uploads: Uploads,
    observer: &dyn Observer,
) -> Result<Created, Error> {
    let start = Box::pin(admin.begin_snapshot())
        .await
        .map_err(Error::Cluster)?;
    let id = SnapshotId::new(start.started_ms, &*repository.rng);
    let run = Creation {
        repository,
        admin,
        calls: Calls {
            clock: &*repository.clock,
            observer,
            node_timeout: LEADER_TIMEOUT,
        },
        observer,
        uploads,
        start,
        id,
        silent: RefCell::default(),
        done: Cell::new(Done {
            total: start.shards.into(),
            ..Done::default()
        }),
    };
    let lock = Lock::new(repository, Holder::Create, id);
    let manifest = lock.hold(Box::pin(run.write(&lock)), observer).await?;
    Box::pin(run.record()).await;
    Ok(Created {
        manifest,
        uploaded_bytes: run.done.get().bytes,
    })
}

/// One run of [`create`].
struct Creation<'a> {
    repository: &'a Repository,
    admin: &'a Admin,
    calls: Calls<'a>,
    observer: &'a dyn Observer,
    uploads: Uploads,
    start: SnapshotStart,
    id: SnapshotId,
    /// The nodes that have not responded for an earlier shard. Later ones do not wait for them again.
    silent: RefCell<BTreeSet<NodeId>>,
    done: Cell<Done>,
}

impl Creation<'_> {
    fn advance(&self, shards: u64, bytes: u64) {
        let mut done = self.done.get();
        (done.count, done.bytes) = (done.count + shards, done.bytes + bytes);
        self.done.set(done);
        self.observer.progress(done);
    }

    async fn write(&self, lock: &Lock<'_>) -> Result<Manifest, Error> {
        let repository = self.repository;
        lock.wait_for_turn(self.observer).await?;
        let previous = self.previous_replicas(self.observer).await?;
        let due = stream::iter(0..self.start.shards).then(|shard| async move {
            if shard > 0 {
                repository.clock.sleep(SHARD_INTERVAL).await;
            }
            shard
        });
        let copies = due.map(|shard| {
            let previous = previous.get(shard as usize).copied();
            self.copy_shard(ShardId(shard), previous)
        });
        let copies = Box::pin(copies.buffer_unordered(CONCURRENT_SHARDS));
        let mut shards: Vec<ShardCopy> = copies.try_collect().await?;
        shards.sort_by_key(|copy| copy.shard);
        let (view, level) = self.copy_view().await?;
        let manifest = Manifest {
            format: Manifest::FORMAT,
            id: self.id,
            started_ms: self.start.started_ms,
            lineage: Hex(self.start.lineage.0),
            level,
            shards,
            view,
        };
        // Another cluster may have taken the repository's first snapshot meanwhile, and somebody may
        // have deleted the lock by hand.
        self.previous_replicas(&()).await?;
        repository.check_lengths(&manifest).await?;
        let path = layout::manifest(self.id);
        let bytes = (manifest.encode()).map_err(|why| Error::bad_file(&path, why))?;
        lock.check()?;
        repository.write(&path, bytes.into()).await?;
        Ok(manifest)
    }

    /// Returns the replica of each shard in the newest snapshot. Fails if that is of another lineage.
    async fn previous_replicas(&self, observer: &dyn Observer) -> Result<Vec<ReplicaId>, Error> {
        let ours = Hex(self.start.lineage.0);
        for id in self.repository.ids().await?.into_iter().rev() {
            match self.repository.manifest(id).await {
                Ok(None) => {}
                Ok(Some(newest)) if newest.lineage != ours => {
                    let theirs = newest.lineage;
                    return Err(Error::OtherLineage { theirs, ours });
                }
                Ok(Some(newest)) => {
                    let replicas = newest.shards.iter().map(|copy| ReplicaId(copy.replica));
                    return Ok(replicas.collect());
                }
                // A damaged snapshot is one more reason to take a new one.
                Err(error @ Error::BadFile { .. }) => observer.note(&error.to_string()),
                Err(error) => return Err(error),
            }
        }
        Ok(Vec::new())
    }

    /// Stores the view, and returns its file and its feature level.
    async fn copy_view(&self) -> Result<(StoredFile, u32), Error> {
        let part = "the metadata";
        let unavailable = |why: String| Error::Unavailable {
            part: part.to_owned(),
            why,
        };
        let read = (self.calls).repeat(part, LEADER_TIMEOUT, || self.admin.read_view());
        let data = read.await.map_err(|failure| failure.into_error(part))?.data;
        let view = decode_view(&data).map(|view| (view.cluster, view.level));
        let (cluster, level) = view.map_err(|error| unavailable(error.to_string()))?;
        if cluster != self.start.cluster {
            let why = "the addresses in --grpc belong to more than one cluster";
            return Err(unavailable(why.to_owned()));
        }
        if level > fanfare_core::level::KNOWN {
            let why =
                format!("the cluster has feature level {level}: use its release for this command");
            return Err(unavailable(why));
        }
        let file = StoredFile::of(layout::view(self.id), &data);
        self.repository.write(&file.path, data).await?;
        self.advance(0, file.length);
        Ok((file, level))
    }

    /// Tells the cluster about the snapshot, which exists whether or not that succeeds.
    async fn record(&self) {
        let snapshot = FinishedSnapshot {
            id: self.id.to_string(),
            repository: String::new(),
            is_verification: false,
            started_ms: self.start.started_ms,
        };
        let record = || self.admin.finish_snapshot(&snapshot);
        let recorded = self.calls.repeat("the metadata", LEADER_TIMEOUT, record);
        if let Err(failure) = recorded.await {
            self.observer.note(&format!(
                "the snapshot is complete, but the cluster still shows the age of an earlier one: \
                 {failure}"
            ));
        }
    }
}
