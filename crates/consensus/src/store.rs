//! The on-disk storage of a node's groups: one shared log, and a directory for each replica. That
//! directory holds the replica's snapshot, and its presence means that the replica is on this node.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fanfare_core::id::{Generation, ReplicaId};
use fanfare_host::Disk;

use crate::context::StoreContext;
use crate::dirs::{name, parse};
use crate::disk::{blocking, create_dir};
use crate::lost::{LostReplicas, QUARANTINE, UNKNOWN};
use crate::markers::{Dirs, MarkerState, has_log};
use crate::snapshot::{self, Snapshots};
use crate::wal::{Job, Record, RecordKind, WalOptions};
use crate::{
    GroupId, Identity, IdentityError, Log, OnPoison, OpenError, StoreMismatch, StoreOptions, Volume,
};

/// A node's open store. Clones refer to the same store.
#[derive(Clone)]
pub struct Store {
    replicas: PathBuf,
    of_log: PathBuf,
    log: Log,
    losses: LostReplicas,
    share: StoreContext,
    options: Arc<StoreOptions>,
    /// The current log budget, which the log's thread also reads.
    log_budget: Arc<AtomicU64>,
}

impl Store {
    /// Opens or creates the store in `dir`, recovering the log and finding the replicas. This
    /// blocks.
    ///
    /// `on_poison` is called once, from the log's thread, if the store can no longer be trusted.
    /// The node must then exit.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: impl Into<PathBuf>,
        options: StoreOptions,
        on_poison: OnPoison,
    ) -> Result<Self, OpenError> {
        let dir = dir.into();
        let failed = OpenError::at(&dir);
        let (replicas, of_log) = (dir.join("replicas"), dir.join("log"));
        // A marker is only written after the log exists. So a marker without a log means that the
        // log is missing, and creating a new one would lose data.
        for marked in [&dir, &of_log] {
            let marker = MarkerState::read(disk.as_ref(), marked).map_err(StoreMismatch::from)?;
            if marker != MarkerState::Nothing && !has_log(disk.as_ref(), &of_log).map_err(failed)? {
                let dir = of_log.clone();
                return Err(StoreMismatch::LogGone { dir }.into());
            }
        }
        let bytes = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let metrics = &options.metrics;
        metrics.log_budget.set(options.log_budget);
        metrics.log_index_budget.set(bytes(options.index_bytes));
        metrics.log_cache_budget.set(bytes(options.cache_bytes));
        create_dir(disk.as_ref(), &dir).map_err(failed)?;
        create_dir(disk.as_ref(), &replicas).map_err(failed)?;
        let log_budget = Arc::new(AtomicU64::new(options.log_budget));
        let wal = WalOptions {
            segment_bytes: options.segment_bytes,
            cache_bytes: options.cache_bytes,
            carry_bytes: options.segment_bytes / 64,
            ahead: disk.lag().is_none(),
            budget: Arc::clone(&log_budget),
            ..WalOptions::new(Arc::clone(&options.rng))
        };
        let losses = LostReplicas::open(Arc::clone(&disk), &dir, Arc::clone(&options.metrics))
            .map_err(failed)?;
        let wal = losses.open_log(&of_log, wal)?;
        let share = StoreContext::new(disk, &options, on_poison);
        let log = Log::start(wal, &share, of_log.clone(), options.queue_bytes).map_err(failed)?;
        Ok(Self {
            replicas,
            of_log,
            log,
            losses,
            share,
            options: Arc::new(options),
            log_budget,
        })
    }

    /// Runs blocking work on the store off the async runtime.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let store = self.clone();
        blocking(self.disk(), move || work(&store)).await
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.share.disk
    }

    /// Returns the directory of a replica.
    #[must_use]
    pub fn replica_dir(&self, group: GroupId, replica: ReplicaId) -> PathBuf {
        self.replicas.join(name(group, replica))
    }

    fn dirs(&self) -> Dirs<'_> {
        Dirs {
            log: &self.of_log,
            replicas: &self.replicas,
        }
    }

    pub(crate) fn options(&self) -> &StoreOptions {
        &self.options
    }

    pub(crate) fn log_budget(&self) -> u64 {
        self.log_budget.load(Ordering::Relaxed)
    }

    /// Changes the size above which snapshots replace the oldest part of the log.
    pub fn set_log_budget(&self, bytes: u64) {
        self.log_budget.store(bytes, Ordering::Relaxed);
        self.options.metrics.log_budget.set(bytes);
    }

    /// Returns the free space above the reserve at the log's last check, or `None` before the
    /// first.
    #[must_use]
    pub fn free_bytes(&self) -> Option<u64> {
        let metrics = &self.options.metrics;
        let (free, reserve) = (metrics.free_bytes.get(), metrics.reserve_bytes.get());
        (free > 0 || reserve > 0).then(|| free.saturating_sub(reserve))
    }

    /// Returns those of the directories `quarantine` and `unknown` that have files. This blocks.
    pub fn set_aside_dirs(&self) -> io::Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for name in [QUARANTINE, UNKNOWN] {
            let dir = self.replicas.with_file_name(name);
            match self.disk().list(&dir) {
                Ok(files) => found.extend((!files.is_empty()).then_some(dir)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }

    /// Returns the sorted replicas that were started in this store and have not been removed. This
    /// blocks.
    pub fn replicas(&self) -> io::Result<Vec<(GroupId, ReplicaId)>> {
        let paths = self.disk().list(&self.replicas)?;
        let mut found: Vec<_> = paths.iter().filter_map(|path| parse(path)).collect();
        found.sort_unstable();
        Ok(found)
    }

    /// Returns the last log position of a replica, whether or not it is running. Returns `None` if
    /// it has no entries or is lost.
    #[must_use]
    pub fn last_entry(&self, replica: ReplicaId) -> Option<crate::LogPosition> {
        let is_lost = self.losses.all().iter().any(|(_, lost)| *lost == replica);
        self.log.extent(replica.0).last.filter(|_| !is_lost)
    }

    /// Returns true if the replica has a log or a snapshot here. A replica whose creation was
    /// interrupted has neither. This blocks.
    pub fn holds(&self, group: GroupId, replica: ReplicaId) -> io::Result<bool> {
        if self.log.extent(replica.0).last.is_some() {
            return Ok(true);
        }
        if !self.replicas()?.contains(&(group, replica)) {
            return Ok(false);
        }
        let dir = self.replica_dir(group, replica);
        Ok(!snapshot::paths(self.disk(), &dir)?.is_empty())
    }

    /// Returns true if the log is over budget and this replica holds the largest share of its
    /// oldest segment.
    #[must_use]
    pub fn is_over_budget_due_to(&self, replica: ReplicaId) -> bool {
        let (_, all) = self.log.bytes();
        all > self.log_budget() && self.log.oldest_holder() == Some(replica.0)
    }

    /// Returns the sorted replicas whose data is lost. They never run again, and each must be
    /// replaced by a replica with a new id.
    #[must_use]
    pub fn lost(&self) -> Vec<(GroupId, ReplicaId)> {
        self.losses.all()
    }

    /// Moves the files of an unknown replica to the `unknown` directory next to the log, and
    /// returns their new path. The replica leaves the store, but nothing is deleted. This blocks.
    pub fn put_aside(&self, group: GroupId, replica: ReplicaId) -> io::Result<PathBuf> {
        self.losses.put_aside(group, replica)
    }

    pub(crate) fn losses(&self) -> &LostReplicas {
        &self.losses
    }

    /// Deletes a stopped replica's log records, and then its files. Its id is never reused. A crash
    /// in between leaves an empty replica, so call this again.
    pub async fn remove(&self, group: GroupId, replica: ReplicaId) -> io::Result<()> {
        // Wait for any snapshot write, which would mistake its missing directory for a disk
        // failure.
        let turn = self.share.building.acquire().await;
        let _turn = turn.map_err(|_| io::Error::other("the store is closed"))?;
        let removal = Record::new(RecordKind::Removal, 0, 0);
        self.log
            .submit_and_wait(Job::new(replica.0, vec![removal]))
            .await?;
        let dir = self.replica_dir(group, replica);
        let remove = move |store: &Self| {
            let disk = store.disk();
            for path in disk.list(&dir)? {
                disk.remove(&path)?;
            }
            disk.remove_dir(&dir)?;
            disk.sync_dir(&store.replicas)
        };
        self.run_blocking(remove).await?;
        self.losses.forget(group, replica);
        Ok(())
    }

    /// Returns the volume that the store is on.
    #[must_use]
    pub fn volume(&self) -> Volume {
        Volume {
            disk: Arc::clone(&self.share.disk),
            dir: self.replicas.clone(),
            reserve: self.share.reserve,
            on_poison: Arc::clone(&self.share.on_poison),
        }
    }

    /// Verifies that this is the store that the node of `marker` last used. Returns the newest
    /// generation in the store's markers, or `None` if it has none yet. This blocks.
    pub fn check(&self, marker: &Identity) -> Result<Option<Generation>, StoreMismatch> {
        let dirs = self.dirs();
        let known = dirs.verify(self.disk(), marker)?;
        let extents = self.log().extents().into_values();
        let count = extents.filter(|extent| extent.purged.is_some()).count();
        let replicas = || self.replicas().map_err(IdentityError::at(dirs.replicas));
        if count > 0 && replicas()?.is_empty() {
            let dir = dirs.replicas.to_path_buf();
            return Err(StoreMismatch::ReplicasGone { dir, count });
        }
        Ok(known)
    }

    /// Durably copies `marker` to the log and replicas directories. Call this before updating the
    /// data directory's own marker. This blocks.
    pub fn sign(&self, marker: &Identity) -> Result<(), IdentityError> {
        let dirs = self.dirs();
        marker.put(self.disk(), dirs.log)?;
        marker.put(self.disk(), dirs.replicas)
    }

    /// Returns true if no node has ever used this store. This blocks.
    pub fn is_unused(&self) -> io::Result<bool> {
        Ok(self.replicas()?.is_empty() && self.log().extents().is_empty())
    }

    /// Returns the path of the log's copy of the marker, if there is one, so that a lost marker can
    /// be restored. This blocks.
    pub fn copied_marker(&self) -> Result<Option<PathBuf>, IdentityError> {
        let dir = self.dirs().log;
        let found = MarkerState::read(self.disk(), dir)?;
        Ok(matches!(found, MarkerState::Marker(_)).then(|| crate::identity::path(dir)))
    }

    /// Returns the node's log.
    #[must_use]
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Flushes pending writes and stops the log's thread. Stop the groups first.
    pub async fn close(&self) {
        self.share.close().await;
        self.log.close().await;
    }

    /// Returns true if a shard replica's log still has every entry that its snapshot covers, going
    /// by the snapshot's file name. This blocks.
    pub(crate) fn log_covers_snapshot(
        &self,
        group: GroupId,
        replica: ReplicaId,
    ) -> io::Result<bool> {
        let last = snapshot::last_entry_from_name(self.disk(), &self.replica_dir(group, replica))?;
        let logged =
            last.is_some_and(|(index, term)| self.log.term(replica.0, index) == Some(term));
        Ok(group != GroupId::Meta && logged && self.log.extent(replica.0).purged.is_none())
    }

    /// Opens a replica's snapshots. This creates its directory, which adds the replica to the
    /// store.
    pub(crate) fn snapshots(&self, group: GroupId, replica: ReplicaId) -> io::Result<Snapshots> {
        Snapshots::open(self.share.clone(), self.replica_dir(group, replica))
    }
}
