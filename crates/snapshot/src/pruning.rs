//! Deletes old snapshots, and the files that no other snapshot lists.
//!
//! The manifests go first. Wherever this is interrupted, every snapshot that is left is complete, and
//! the next run deletes the rest.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::future::ready;

use futures_util::TryStreamExt as _;
use xxhash_rust::xxh3::xxh3_64;

use crate::choice;
use crate::error::Error;
use crate::id::SnapshotId;
use crate::layout;
use crate::lock::{Holder, Lock};
use crate::manifest::Manifest;
use crate::observer::{Done, Observer};
use crate::repository::{CONCURRENT_REQUESTS, Repository};
use crate::retention::Keep;

/// The result of a prune.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pruned {
    pub kept: Vec<SnapshotId>,
    pub deleted: Vec<SnapshotId>,
    /// The number and the size of the deleted files, without manifests and locks.
    pub files: u64,
    pub bytes: u64,
}

/// Deletes the snapshots that `keep` does not select. It fails at once if another command runs.
pub async fn prune(
    repository: &Repository,
    keep: Keep,
    observer: &dyn Observer,
) -> Result<Pruned, Error> {
    let id = SnapshotId::new(repository.clock.wall_ms(), &*repository.rng);
    let run = Pruning {
        repository,
        lock: Lock::new(repository, Holder::Prune, id),
        observer,
        done: Cell::default(),
    };
    run.lock.hold(Box::pin(run.prune(keep)), observer).await
}

struct Pruning<'a> {
    repository: &'a Repository,
    lock: Lock<'a>,
    observer: &'a dyn Observer,
    done: Cell<Done>,
}

/// Returns a short form of a path. If two paths had the same one, a file would only stay.
fn key(path: &str) -> u64 {
    xxh3_64(path.as_bytes())
}

impl Pruning<'_> {
    async fn prune(&self, keep: Keep) -> Result<Pruned, Error> {
        let repository = self.repository;
        let expired_locks = self.lock.require_alone().await?;
        let (folders, mut snapshots) = (repository.ids().await?, Vec::new());
        let (owner, mut complete, mut own) = (repository.owner().await?, Vec::new(), Vec::new());
        for id in &folders {
            let Some(manifest) = self.manifest(*id).await? else {
                continue;
            };
            snapshots.push(*id);
            if !manifest.is_partial() {
                complete.push(*id);
                let clusters = owner.as_ref().zip(manifest.cluster.as_ref());
                own.extend(
                    clusters
                        .is_some_and(|(owner, cluster)| cluster.is(owner))
                        .then_some(*id),
                );
            }
        }
        // Partial and foreign snapshots expire like the others, but never displace a better one.
        let now_ms = repository.clock.wall_ms();
        let mut kept = keep.select(&snapshots, now_ms);
        kept.extend(keep.select(&complete, now_ms));
        kept.extend(keep.select(&own, now_ms));
        if kept.len() < snapshots.len() && !complete.is_empty() {
            kept.insert(self.readable_newest().await?);
        }
        let deleted: Vec<_> = (snapshots.into_iter().filter(|id| !kept.contains(id))).collect();
        let needed = self.needed_tables(&kept).await?;
        for id in &deleted {
            self.lock.secure().await?;
            repository.delete(&layout::manifest(*id)).await?;
        }
        for id in folders.into_iter().filter(|id| !kept.contains(id)) {
            let folder = layout::snapshot(id);
            self.delete_files(&folder, |_| true).await?;
            repository.store.delete_folder(&folder).await;
        }
        let is_unlisted = |path: &str| match layout::finished(path) {
            Some(table) => layout::is_table(table),
            None => layout::is_table(path) && !needed.contains(&key(path)),
        };
        self.delete_files(layout::TABLES, is_unlisted).await?;
        for path in expired_locks.iter().filter(|path| layout::is_lock(path)) {
            repository.delete(path).await?;
        }
        let done = self.done.get();
        Ok(Pruned {
            kept: kept.into_iter().collect(),
            deleted,
            files: done.count,
            bytes: done.bytes,
        })
    }

    async fn manifest(&self, id: SnapshotId) -> Result<Option<Manifest>, Error> {
        self.observer.progress(self.done.get());
        let manifest = self.repository.manifest(id).await;
        manifest.map_err(|error| Error::UnreadableManifest(Box::new(error)))
    }

    /// Returns the snapshot that a restore would choose. It fails if that lacks a file, because an
    /// older one may then be the last that can be restored.
    async fn readable_newest(&self) -> Result<SnapshotId, Error> {
        let newest = choice::newest(self.repository, &()).await?;
        let probed = self.repository.probe_all(&newest).await;
        probed.map_err(|error| Error::IncompleteNewest(Box::new(error)))?;
        Ok(newest.id)
    }

    /// Returns the keys of the tables that these snapshots list.
    async fn needed_tables(&self, kept: &BTreeSet<SnapshotId>) -> Result<BTreeSet<u64>, Error> {
        let mut needed = BTreeSet::new();
        for id in kept {
            let gone = || Error::bad_file(&layout::manifest(*id), "it has just been deleted");
            let manifest = self.manifest(*id).await?.ok_or_else(gone)?;
            let tables = manifest.shards.iter().flat_map(|copy| &copy.tables);
            needed.extend(tables.map(|table| key(&table.path)));
        }
        Ok(needed)
    }

    async fn delete_files(&self, folder: &str, is_due: impl Fn(&str) -> bool) -> Result<(), Error> {
        let files = self.repository.store.files(folder);
        let files = files.map_err(|error| Error::of_store("list", folder)(error));
        let due = files.try_filter(|file| ready(is_due(&file.path)));
        let at_once = if self.lock.is_unwritten() {
            1
        } else {
            CONCURRENT_REQUESTS
        };
        let deleted = due.try_for_each_concurrent(at_once, |file| async move {
            self.lock.secure().await?;
            self.repository.delete(&file.path).await?;
            let mut done = self.done.get();
            (done.count, done.bytes) = (done.count + 1, done.bytes + file.length);
            self.done.set(done);
            self.observer.progress(done);
            Ok(())
        });
        deleted.await
    }
}

#[cfg(test)]
mod tests;
