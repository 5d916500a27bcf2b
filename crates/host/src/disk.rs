//! The file system interface, which tests replace. Every durability guarantee depends on
//! [`File::sync`] and [`Disk::sync_dir`].

mod real;

use std::any::Any;
use std::cell::Cell;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

pub use real::RealDisk;

/// The kinds of disk call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Creating a file.
    Create,
    Read,
    Write,
    /// Syncing a file's contents.
    Sync,
    Rename,
    Remove,
    SyncDir,
}

/// Puts another disk in front of a node's disk, so that a test can inject faults.
pub trait DiskLayer: std::fmt::Debug + Send + Sync {
    fn wrap(&self, disk: Arc<dyn Disk>) -> Arc<dyn Disk>;
}

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Creates a file for reading and writing, and fails if it already exists.
    Create,
}

/// The free and total bytes of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub free: u64,
    pub total: u64,
}

/// A node's disk. Its methods block, so call them through [`run_blocking`] or on a dedicated thread.
pub trait Disk: Send + Sync + 'static {
    /// Returns the simulated latency of a call, or `None` if calls really block.
    ///
    /// Calls to a simulated disk return immediately. The caller sleeps for this long on the
    /// runtime's clock instead, and must not spawn a thread.
    fn lag(&self) -> Option<Duration> {
        None
    }
    /// Like [`Disk::lag`], for a simulation whose latency depends on the operation and the path.
    fn lag_of(&self, operation: Operation, path: &Path) -> Option<Duration> {
        let (_, _) = (operation, path);
        self.lag()
    }
    /// Opens a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>>;
    /// Reads up to `max_bytes` of a file that the configuration names. The file may be a pipe, such
    /// as the shell's `<(…)`. A pipe can only be read once, so later calls return the cached bytes.
    fn read_configured(&self, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
        read_start(&*self.open(path, Open::Read)?, max_bytes)
    }

    /// Renames a file, replacing the target. The rename is durable after `sync_dir` on its
    /// directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. The removal is durable after `sync_dir` on its directory.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory. The removal is durable after `sync_dir` on its parent.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory and any missing parents, and succeeds if it already exists. The new
    /// directories are durable after `sync_dir` on each parent.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns the sorted paths of a directory's entries.
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>>;
    /// Returns the free and total bytes of the volume that holds `path`.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Locks a directory against other processes. Fails with `WouldBlock` if another process holds
    /// the lock.
    ///
    /// If the lock file is missing, it is created when `make` is true. Otherwise no lock is taken,
    /// since no process can be using the directory. Disks that only this process can see need no
    /// lock.
    fn lock(&self, dir: &Path, make: bool) -> io::Result<DirLock> {
        let (_, _) = (dir, make);
        Ok(DirLock::default())
    }
    /// Opens a handle to a directory, to check later whether the path still refers to it. Returns
    /// `None` if only this process could remove or replace the directory.
    fn hold(&self, dir: &Path) -> io::Result<Option<HeldDir>> {
        let _ = dir;
        Ok(None)
    }
}

/// Runs blocking disk work off the async runtime and returns its result. The work runs to
/// completion even if the caller is cancelled. Fails if the work panics or the runtime shuts down.
pub async fn run_blocking<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    let task = begin_after(disk.lag(), Box::new(|| Box::new(work())));
    task.await.map(unbox)
}

/// Like [`run_blocking`], for work that mostly performs one kind of operation on one path, which
/// determines its simulated latency.
pub async fn run_blocking_for<T: Send + 'static>(
    disk: &dyn Disk,
    operation: Operation,
    path: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    let task = begin_after(disk.lag_of(operation, path), Box::new(|| Box::new(work())));
    task.await.map(unbox)
}

/// Starts blocking disk work off the async runtime without waiting for it.
pub fn begin(disk: &dyn Disk, work: impl FnOnce() + Send + 'static) {
    let work = || -> AnyOutput {
        work();
        Box::new(())
    };
    begin_after(disk.lag(), Box::new(work));
}

/// The result of disk work. Its type is erased, so that Tokio's task code is compiled once instead
/// of three times for each caller.
type AnyOutput = Box<dyn Any + Send>;

fn unbox<T: 'static>(output: AnyOutput) -> T {
    *output.downcast().expect("the work has returned this type")
}

#[expect(clippy::disallowed_methods, reason = "blocking calls are allowed here")]
fn begin_after(
    lag: Option<Duration>,
    work: Box<dyn FnOnce() -> AnyOutput + Send>,
) -> tokio::task::JoinHandle<AnyOutput> {
    match lag {
        None => tokio::task::spawn_blocking(work),
        Some(lag) => tokio::spawn(async move {
            tokio::time::sleep(lag).await;
            as_blocking_thread(work)
        }),
    }
}

thread_local! {
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` as if it were on a blocking thread, for simulations, which have no threads.
/// [`may_block`] returns true while it runs.
pub fn as_blocking_thread<T>(work: impl FnOnce() -> T) -> T {
    struct RestoreOnDrop(bool);
    impl Drop for RestoreOnDrop {
        fn drop(&mut self) {
            MAY_BLOCK.set(self.0);
        }
    }
    let _before = RestoreOnDrop(MAY_BLOCK.replace(true));
    work()
}

/// Returns true inside [`as_blocking_thread`]. A simulated disk uses this to detect calls that would block
/// the async runtime on a real machine.
#[must_use]
pub fn may_block() -> bool {
    MAY_BLOCK.get()
}

/// An exclusive lock on a directory. Clones share the lock, which is released when the last one is
/// dropped.
#[derive(Clone, Debug, Default)]
pub struct DirLock(Arc<Mutex<Option<fs::File>>>);

impl DirLock {
    /// Keeps the lock until the process exits or a clone is released. Otherwise a write of this
    /// process that is still in flight could overwrite data of the next lock holder.
    pub fn keep(&self) {
        std::mem::forget(self.clone());
    }

    /// Releases the lock for all clones.
    pub fn release(&self) {
        if let Some(file) = self.0.lock().take() {
            // Closing alone keeps the lock while a process that is being spawned has a copy of the file.
            file.unlock().ok();
        }
    }
}

/// An open handle to a directory. While it is open, no other directory can reuse its inode number,
/// even after it is deleted.
#[derive(Debug)]
pub struct HeldDir {
    dir: fs::File,
    path: PathBuf,
}

/// An open file. Positions are byte offsets from its start.
pub trait File: Send + Sync {
    /// Fills `buf` from offset `at`. Fails with `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()>;
    /// Fills `buf` from offset `at` if the page cache has those bytes, and returns whether it did.
    /// This does not block. Only [`Self::read_exact_at`] reports errors.
    fn try_read_at(&self, _buf: &mut [u8], _at: u64) -> bool {
        false
    }
    /// Writes all of `buf` at `at`.
    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()>;
    /// Makes the file's bytes and length durable (fdatasync). The file must be open for writing.
    fn sync(&self) -> io::Result<()>;
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Returns true if the length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Returns the Unix time of the last write in milliseconds, by the clock of the file system. A
    /// simulated disk has none.
    fn modified_ms(&self) -> Option<u64> {
        None
    }
    /// Advises the operating system to drop the file's synced pages from its cache. The contents do
    /// not change.
    fn uncache(&self) -> io::Result<()> {
        Ok(())
    }
    /// Frees the space of a removed file in small steps. Closing a large file frees all of it at
    /// once, which can delay the syncs of other files by hundreds of milliseconds. A file that
    /// still has a name, such as a hard link in a backup, is left unchanged. This returns early
    /// once `has_time` returns false.
    fn free_gradually(&mut self, _has_time: &dyn Fn() -> bool) -> io::Result<()> {
        Ok(())
    }
}

/// Reads up to `max_bytes` bytes from the start of a file. This blocks.
pub fn read_file(disk: &dyn Disk, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    read_start(&*disk.open(path, Open::Read)?, max_bytes)
}

fn read_start(file: &dyn File, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(file.len()?.min(max_bytes)).unwrap_or(usize::MAX)];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Creates a file, first removing any that an earlier failure left at that path. This blocks.
pub fn create_replacing(disk: &dyn Disk, path: &Path) -> io::Result<Box<dyn File>> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => disk.open(path, Open::Create),
    }
}

/// Atomically and durably replaces a small file in `dir`. This blocks.
pub fn replace_file(disk: &dyn Disk, dir: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let file = create_replacing(disk, &temporary)?;
    file.write_all_at(bytes, 0)?;
    file.sync()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(dir)
}
