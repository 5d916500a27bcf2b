//! A disk that needs no thread.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::{DirLock, Disk, File, HeldDir, Open, Space};

/// Runs the calls of another disk on the caller's thread, after a [simulated latency](Disk::lag).
///
/// Syncs are not passed on, because a test has no use for real durability. Put a
/// [`VolatileDisk`](crate::VolatileDisk) on top to lose what was not synced.
#[derive(Clone)]
pub struct InlineDisk {
    inner: Arc<dyn Disk>,
    lag: Duration,
}

impl InlineDisk {
    /// Wraps `inner`, with the same latency for every call.
    pub fn new(inner: impl Disk, lag: Duration) -> Self {
        let inner = Arc::new(inner);
        Self { inner, lag }
    }
}

impl Disk for InlineDisk {
    fn lag(&self) -> Option<Duration> {
        Some(self.lag)
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        Ok(Box::new(Unsynced(self.inner.open(path, how)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        // Like a sync, this fails if the directory is missing.
        self.inner.list(path).map(drop)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        self.inner.list(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.inner.space(path)
    }

    fn lock(&self, dir: &Path, make: bool) -> io::Result<DirLock> {
        self.inner.lock(dir, make)
    }

    fn hold(&self, dir: &Path) -> io::Result<Option<HeldDir>> {
        self.inner.hold(dir)
    }
}

struct Unsynced(Box<dyn File>);

impl File for Unsynced {
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        self.0.read_exact_at(buf, at)
    }

    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.0.write_all_at(buf, at)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}
