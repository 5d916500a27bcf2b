//! Takes a snapshot: copies the shards, then the view, and writes the manifest last.
//!
//! The view comes after the shards, so that no shard has newer rules or hooks than it.

mod shard;
mod sources;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use fanfare_client::Admin;
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_rpc::snapshots::{FinishedSnapshot, SnapshotStart};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use crate::calls::{Calls, LEADER_TIMEOUT};
use crate::error::Error;
use crate::id::SnapshotId;
use crate::layout;
use crate::lock::{Holder, Lock};
use crate::manifest::{Hex, Manifest, ShardCopy, StoredFile};
use crate::observer::{Done, Observer};
use crate::ownership::{Admission, Claim, Claimant};
use crate::repository::Repository;

/// The number of shards that are copied at once.
const CONCURRENT_SHARDS: usize = 2;
/// The least time between the starts of two shards. Each writes and syncs a checkpoint, and a burst
/// of those would delay acks.
const SHARD_INTERVAL: Duration = Duration::from_millis(200);

/// The tables that a snapshot uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uploads {
    /// Those that the repository lacks, cannot read, or has with the wrong length.
    Missing,
    /// All, which also heals the snapshots that share them.
    All,
}

/// How a snapshot is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreateOptions {
    pub uploads: Uploads,
    /// Whether the repository may be empty although the cluster has had snapshots in it.
    pub is_new_repository: bool,
}

impl From<Uploads> for CreateOptions {
    fn from(uploads: Uploads) -> Self {
        Self {
            uploads,
            is_new_repository: false,
        }
    }
}

/// A snapshot that has just been taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    pub manifest: Manifest,
    /// The size of the files that were written, without the manifest.
    pub uploaded_bytes: u64,
}

/// Takes a snapshot of everything that the cluster has acknowledged so far. If only some shards can
/// be copied, it saves those, and fails with [`Error::Partial`].
pub async fn create(
    repository: &Repository,
    admin: &Admin,
    options: impl Into<CreateOptions>,
    observer: &dyn Observer,
) -> Result<Created, Error> {
    let CreateOptions {
        uploads,
        is_new_repository,
    } = options.into();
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
        left_out: RefCell::default(),
        leader_timeout: Cell::new(LEADER_TIMEOUT),
        done: Cell::new(Done {
            total: start.shards.into(),
            ..Done::default()
        }),
    };
    // A cluster that is refused writes nothing, not even a lock.
    let (claimant, _) = Box::pin(run.read_view()).await?;
    let is_empty = claimant
        .admit(repository, Claim::Create, observer)
        .await?
        .is_empty;
    if is_empty && !is_new_repository {
        run.check_not_vanished(&claimant)?;
    }
    let lock = Lock::new(repository, Holder::Create, id);
    let manifest = lock
        .hold(Box::pin(run.write(&lock, &claimant)), observer)
        .await?;
    if manifest.is_partial() {
        let line = |(shard, why)| format!("  shard {shard}: {why}\n");
        return Err(Error::Partial {
            manifest: Box::new(manifest),
            uploaded_bytes: run.done.get().bytes,
            why: run.left_out.take().into_iter().map(line).collect(),
        });
    }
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
    /// The shards that cannot be copied, and why.
    left_out: RefCell<BTreeMap<ShardId, String>>,
    /// How long the next shard may be without a leader.
    leader_timeout: Cell<Duration>,
    done: Cell<Done>,
}

impl Creation<'_> {
    fn advance(&self, shards: u64, bytes: u64) {
        let mut done = self.done.get();
        (done.count, done.bytes) = (done.count + shards, done.bytes + bytes);
        self.done.set(done);
        self.observer.progress(done);
    }

    async fn write(&self, lock: &Lock<'_>, claimant: &Claimant) -> Result<Manifest, Error> {
        let repository = self.repository;
        lock.wait_for_turn(self.observer).await?;
        let previous = self.take_ownership(claimant).await?.newest;
        let due = stream::iter(0..self.start.shards).then(|shard| async move {
            if shard > 0 {
                repository.clock.sleep(SHARD_INTERVAL).await;
            }
            shard
        });
        let copies = due.map(|shard| {
            let previous = previous
                .as_ref()
                .and_then(|newest| newest.shard(ShardId(shard)));
            let previous = previous.map(|copy| ReplicaId(copy.replica));
            self.copy_shard(ShardId(shard), previous)
        });
        let copies = Box::pin(copies.buffer_unordered(CONCURRENT_SHARDS));
        let copies: Vec<Option<ShardCopy>> = copies.try_collect().await?;
        let mut shards = Vec::from_iter(copies.into_iter().flatten());
        let missing = Vec::from_iter(self.left_out.borrow().keys().map(|shard| shard.0));
        if shards.is_empty()
            && let Some((shard, why)) = self.left_out.take().pop_first()
        {
            let part = format!("shard {shard}");
            return Err(Error::Unavailable { part, why });
        }
        shards.sort_by_key(|copy| copy.shard);
        let (view, level) = self.copy_view().await?;
        let manifest = Manifest {
            format: if missing.is_empty() {
                Manifest::FORMAT
            } else {
                Manifest::PARTIAL_FORMAT
            },
            id: self.id,
            started_ms: self.start.started_ms,
            lineage: Hex(self.start.lineage.0),
            level,
            cluster: Some(claimant.cluster.clone()),
            shards,
            missing,
            view,
        };
        // Meanwhile somebody may have deleted the lock by hand, and another cluster may have taken over.
        repository.probe_all(&manifest).await?;
        self.take_ownership(claimant).await?;
        let path = layout::manifest(self.id);
        let bytes = (manifest.encode()).map_err(|why| Error::bad_file(&path, why))?;
        lock.check()?;
        repository.write(&path, bytes.into()).await?;
        Ok(manifest)
    }

    /// Fails if the cluster knows that this empty repository has had snapshots.
    fn check_not_vanished(&self, claimant: &Claimant) -> Result<(), Error> {
        let (view, location) = (&claimant.view, self.repository.location.as_ref());
        if location.is_some_and(|location| view.repositories.contains(location)) {
            return Err(Error::Vanished);
        }
        if view.last_snapshot_ms > 0 {
            self.observer.note(
                "warning: this starts a new repository, although the cluster has earlier snapshots. \
                 If they should be here, check the address, and that the volume is mounted");
        }
        Ok(())
    }

    async fn take_ownership(&self, claimant: &Claimant) -> Result<Admission, Error> {
        let admission = claimant.admit(self.repository, Claim::Create, &()).await?;
        if let Some(replaced) = claimant
            .record(self.repository, &admission, Claim::Create)
            .await?
        {
            self.observer.note(&format!(
                "the cluster {} has taken the repository over from {replaced}",
                claimant.cluster
            ));
        }
        Ok(admission)
    }

    /// Returns the cluster as it is now, and its view in the stored format.
    async fn read_view(&self) -> Result<(Claimant, Bytes), Error> {
        let part = "the metadata";
        let unavailable = |why: String| Error::Unavailable {
            part: part.to_owned(),
            why,
        };
        let read = (self.calls).repeat(part, LEADER_TIMEOUT, || self.admin.read_view());
        let stored = read.await.map_err(|failure| failure.into_error(part))?;
        let claimant = Claimant::of(&stored)?;
        let (cluster, level) = (claimant.view.cluster, claimant.view.level);
        if cluster != self.start.cluster {
            let why = "the addresses in --grpc belong to more than one cluster";
            return Err(unavailable(why.to_owned()));
        }
        if level > fanfare_core::level::KNOWN {
            let why =
                format!("the cluster has feature level {level}: use its release for this command");
            return Err(unavailable(why));
        }
        Ok((claimant, stored.data))
    }

    /// Stores the view, and returns its file and its feature level.
    async fn copy_view(&self) -> Result<(StoredFile, u32), Error> {
        let (claimant, data) = self.read_view().await?;
        let file = StoredFile::of(layout::view(self.id), &data);
        self.repository.write(&file.path, data).await?;
        self.advance(0, file.length);
        Ok((file, claimant.view.level))
    }

    /// Tells the cluster about the snapshot, which exists whether or not that succeeds.
    async fn record(&self) {
        let snapshot = FinishedSnapshot {
            id: self.id.to_string(),
            repository: self.repository.location.clone().unwrap_or_default(),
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
