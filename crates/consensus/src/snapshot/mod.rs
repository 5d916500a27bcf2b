//! A replica's snapshots.
//!
//! A snapshot is one file. It is written or received under a temporary name, synced, and then
//! renamed. Only after that may the log be purged. Receiving needs the running replica, so it is in
//! [`snapshot_receiver`](crate::snapshot_receiver).

mod decoder;
mod file;
mod send;

use fanfare_core::injected::bug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use fanfare_host::Disk;
use parking_lot::Mutex;

use crate::context::StoreContext;
use crate::disk::create_dir;
use crate::raft_types::{LogId, SnapshotMeta};
use crate::stall::Stall;
use crate::{FrozenState, StateFiles};
pub use decoder::SnapshotDecoder;
pub(crate) use file::{Output, SnapshotFile, WriteSpeed};
pub(crate) use send::{Responder, Sender, Transfers};

/// The error for a snapshot that was abandoned because the in-memory state is corrupt.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the state in memory is damaged")]
pub(crate) struct CorruptState;

/// The snapshots of one replica. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Snapshots(Arc<Inner>);

struct Inner {
    share: StoreContext,
    dir: PathBuf,
    current: Mutex<Option<SnapshotFile>>,
    /// A snapshot that is written but not yet handed to openraft.
    prepared: Mutex<Option<SnapshotFile>>,
    /// Held while a file is renamed into place.
    placing: Mutex<()>,
    growth: Growth,
    stall: Stall,
}

/// The inputs that decide when the next snapshot is due.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    /// The size of the entries applied since the last snapshot.
    logged: AtomicU64,
    /// Whether the current snapshot is corrupt on disk.
    damaged: AtomicBool,
}

impl Growth {
    pub(crate) fn add(&self, bytes: u64) {
        self.logged.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn logged(&self) -> u64 {
        self.logged.load(Ordering::Relaxed)
    }

    /// Records that a new snapshot covers `bytes` of the applied entries.
    pub(crate) fn taken(&self, bytes: u64) {
        let less = |logged: u64| Some(logged.saturating_sub(bytes));
        // The closure always returns `Some`, so the update cannot fail.
        self.logged
            .try_update(Ordering::Relaxed, Ordering::Relaxed, less)
            .ok();
        self.damaged.store(false, Ordering::Relaxed);
    }

    pub(crate) fn damage(&self) {
        self.damaged.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }
}

impl Snapshots {
    /// Opens the snapshots in `dir`, and removes unfinished and superseded files. Fails if the
    /// latest snapshot does not pass a full verification.
    pub(crate) fn open(share: StoreContext, dir: PathBuf) -> io::Result<Self> {
        let disk = Arc::clone(&share.disk);
        create_dir(disk.as_ref(), &dir)?;
        for path in disk.list(&dir)? {
            if path.extension().is_some_and(|end| end == "new") {
                disk.remove(&path)?;
            }
        }
        let mut paths = paths(disk.as_ref(), &dir)?;
        let latest = paths.pop();
        let opened = latest.map(|path| SnapshotFile::open(disk.as_ref(), path));
        let current = opened.transpose()?;
        for old in paths {
            disk.remove(&old)?;
        }
        Ok(Self(Arc::new(Inner {
            share,
            dir,
            current: Mutex::new(current),
            prepared: Mutex::default(),
            placing: Mutex::default(),
            growth: Growth::default(),
            stall: Stall::default(),
        })))
    }

    pub(crate) fn share(&self) -> &StoreContext {
        &self.0.share
    }

    pub(crate) fn growth(&self) -> &Growth {
        &self.0.growth
    }

    pub(crate) fn stall(&self) -> &Stall {
        &self.0.stall
    }

    fn path(&self, last: Option<&LogId>) -> PathBuf {
        let (index, term) = last.map_or((0, 0), |id| (id.index, id.leader_id.term));
        self.0.dir.join(format!("{index:020}-{term:020}.snapshot"))
    }

    pub(crate) fn temporary(&self, name: &str) -> PathBuf {
        self.0.dir.join(name).with_extension("new")
    }

    /// Returns the latest snapshot.
    pub(crate) fn current(&self) -> Option<SnapshotFile> {
        self.0.current.lock().clone()
    }

    /// Opens the files that the latest snapshot lists. This blocks.
    pub(crate) fn open_files(&self, files: &dyn StateFiles) -> io::Result<()> {
        let first = self.current().map(|file| file.first_block()).transpose()?;
        files.open(&self.0.dir, first.flatten().as_ref())
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.0.dir
    }

    /// Takes the snapshot that [`prepare`](Self::prepare) stored.
    pub(crate) fn prepared(&self) -> Option<SnapshotFile> {
        self.0.prepared.lock().take()
    }

    /// Stores a snapshot for openraft, which fetches it when a snapshot is triggered.
    pub(crate) fn prepare(&self, file: SnapshotFile) {
        *self.0.prepared.lock() = Some(file);
    }

    /// Durably writes `state` as the latest snapshot. This blocks.
    pub(crate) fn write(
        &self,
        meta: &SnapshotMeta,
        state: &mut dyn FrozenState,
        speed: WriteSpeed,
    ) -> io::Result<SnapshotFile> {
        let flush = state.take_flush();
        let mut blocks = std::iter::from_fn(|| match state.next_block() {
            None if !state.is_sound() => Some(Err(io::Error::other(CorruptState))),
            block => block.map(Ok),
        });
        let written = match flush {
            None => self.keep(meta, &mut blocks, speed)?,
            Some(flush) => {
                let mut written = None;
                flush(&mut |first| {
                    let mut blocks = std::iter::once(Ok(first)).chain(&mut blocks);
                    written = Some(self.keep(meta, &mut blocks, speed)?);
                    Ok(())
                })?;
                written.ok_or_else(|| io::Error::other("a flush wrote no checkpoint"))?
            }
        };
        self.0.share.metrics.snapshots_written.inc();
        Ok(written)
    }

    /// Durably replaces the checkpoint `old` by a copy that has another first block. This blocks.
    pub(crate) fn relist(&self, old: &SnapshotFile, first: Bytes) -> io::Result<()> {
        let mut blocks = std::iter::once(Ok(first)).chain(old.later_blocks()?);
        self.keep(&old.meta, &mut blocks, WriteSpeed::Unthrottled)
            .map(drop)
    }

    /// Returns true if the file is already at its final path in this directory.
    pub(crate) fn has(&self, file: &SnapshotFile) -> bool {
        file.path == self.path(file.meta.last_log_id.as_ref())
    }

    /// Durably makes a complete snapshot from any location the latest one. This blocks.
    pub(crate) fn adopt(&self, from: &SnapshotFile) -> io::Result<SnapshotFile> {
        if self.has(from) {
            return Ok(from.clone());
        }
        if from.path.parent() == Some(self.0.dir.as_path()) {
            return self.place(from.clone());
        }
        self.keep(&from.meta, &mut from.blocks()?, WriteSpeed::Unthrottled)
    }

    fn keep(
        &self,
        meta: &SnapshotMeta,
        blocks: &mut dyn Iterator<Item = io::Result<Bytes>>,
        speed: WriteSpeed,
    ) -> io::Result<SnapshotFile> {
        let new = self.temporary("written");
        match file::fill(&self.0.share, &new, meta, speed, blocks) {
            Ok(written) => self.place(written),
            Err(error) => {
                self.discard(&new);
                Err(error)
            }
        }
    }

    /// Renames a synced file to make it the latest snapshot, unless a later one already exists.
    fn place(&self, mut file: SnapshotFile) -> io::Result<SnapshotFile> {
        let (disk, dir) = (&self.0.share.disk, &self.0.dir);
        let _turn = self.0.placing.lock();
        self.0.share.check_open()?;
        if let Some(current) = self.current()
            && current.meta.last_log_id > file.meta.last_log_id
        {
            self.discard(&file.path);
            return Ok(current);
        }
        let path = self.path(file.meta.last_log_id.as_ref());
        disk.rename(&file.path, &path)?;
        // Injected bug: the file is durable, but its directory entry is not.
        if !bug("B16") {
            disk.sync_dir(dir)?;
        }
        file.path.clone_from(&path);
        *self.0.current.lock() = Some(file.clone());
        // The new snapshot is now in effect, even if removing the old ones fails.
        for old in paths(disk.as_ref(), dir).unwrap_or_default() {
            if old < path {
                self.discard(&old);
            }
        }
        Ok(file)
    }

    /// Removes an unneeded file. If that fails, the next start or snapshot removes it.
    pub(crate) fn discard(&self, path: &Path) {
        match self.0.share.disk.remove(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(%error, path = %path.display(), "an old or unfinished checkpoint could not be \
                                                                deleted");
            }
            Ok(()) | Err(_) => {}
        }
    }
}

/// Returns the index and term of the latest snapshot's last entry, parsed from its file name. This
/// blocks.
pub(crate) fn last_entry_from_name(disk: &dyn Disk, dir: &Path) -> io::Result<Option<(u64, u64)>> {
    let latest = paths(disk, dir)?.pop();
    let name = latest.as_deref().and_then(Path::file_stem);
    let numbers = name.and_then(|name| name.to_str()?.split_once('-'));
    Ok(numbers.and_then(|(index, term)| Some((index.parse().ok()?, term.parse().ok()?))))
}

/// Lists the snapshots in a directory, oldest first.
pub(crate) fn paths(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = disk.list(dir)?;
    paths.retain(|path| path.extension().is_some_and(|end| end == "snapshot"));
    Ok(paths)
}

#[cfg(test)]
mod file_tests;
#[cfg(test)]
mod tests;
