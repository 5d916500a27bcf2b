//! The disk as an argument. Every promise of durability rests on `sync` and `sync_dir` here.

#[cfg(unix)]
mod real;

use std::cell::Cell;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::Operation;
#[cfg(unix)]
pub use real::RealDisk;

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// An existing file, to read.
    Read,
    /// An existing file, to read and write.
    Write,
    /// A new file, to read and write; an error if it exists.
    Create,
}

/// Bytes of the volume that holds a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub free: u64,
    pub total: u64,
}

/// A node's disk. Its calls block: make them by [`beside`], or on a thread of your own.
pub trait Disk: Send + Sync + 'static {
    /// `None`: calls block. `Some`: a disk of a simulation, whose calls return at once; whoever uses
    /// it waits so long on the runtime's clock instead, and begins no thread for it.
    fn lag(&self) -> Option<Duration> {
        None
    }
    /// The same for calls of one kind on one path, of a simulation that tells them apart.
    fn lag_of(&self, operation: Operation, path: &Path) -> Option<Duration> {
        let (_, _) = (operation, path);
        self.lag()
    }
    /// Opens a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>>;
    /// Reads a file that the configuration names, at most so many bytes of it. It may be a pipe, such as the shell's
    /// `<(…)`: a pipe can only be read once, so later calls return the same bytes.
    fn read_configured(&self, path: &Path, most: u64) -> io::Result<Vec<u8>> {
        read_start(&*self.open(path, Open::Read)?, most)
    }

    /// Renames within the disk, replacing the target. Durable after `sync_dir` of its directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Durable after `sync_dir` of its directory.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory. Durable after `sync_dir` of its parent.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes a directory and its parents; none is an error if it exists. Durable after `sync_dir`
    /// of each parent.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Paths of the entries of a directory, sorted.
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>>;
    /// Free and total bytes of the volume.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Keeps other processes from using a directory: `WouldBlock` if one does. `make`: by a file
    /// that is made if there is none; without one and without `make` nobody can use it. Disks that
    /// only this process sees keep nobody away.
    fn lock(&self, dir: &Path, make: bool) -> io::Result<DirLock> {
        let (_, _) = (dir, make);
        Ok(DirLock::default())
    }
    /// Holds on to a directory, to see whether its path still leads to it. `None`: nobody but this process
    /// could take it away.
    fn hold(&self, dir: &Path) -> io::Result<Option<HeldDir>> {
        let _ = dir;
        Ok(None)
    }
}

/// Does what blocks on a disk beside the tasks of the runtime, to its end even if the caller goes. An
/// error: it panicked, or the runtime ended.
pub async fn beside<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    begin(disk, work).await
}

/// The same for what mostly makes calls of one kind on one path.
pub async fn beside_of<T: Send + 'static>(
    disk: &dyn Disk,
    operation: Operation,
    path: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    begin_after(disk.lag_of(operation, path), work).await
}

/// Begins it, and waits for nothing.
pub fn begin<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> T + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    begin_after(disk.lag(), work)
}

#[expect(clippy::disallowed_methods, reason = "this is where what blocks may")]
fn begin_after<T: Send + 'static>(
    lag: Option<Duration>,
    work: impl FnOnce() -> T + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    match lag {
        None => tokio::task::spawn_blocking(work),
        Some(lag) => tokio::spawn(async move {
            tokio::time::sleep(lag).await;
            as_thread(work)
        }),
    }
}

thread_local! {
    static AS_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Does what a thread would do, where a simulation has none: [`may_block`] says so meanwhile.
pub fn as_thread<T>(work: impl FnOnce() -> T) -> T {
    struct Before(bool);
    impl Drop for Before {
        fn drop(&mut self) {
            AS_THREAD.set(self.0);
        }
    }
    let _before = Before(AS_THREAD.replace(true));
    work()
}

/// For the disk of a simulation, whose calls return at once: false if this one would hold up the
/// tasks of the runtime on a machine.
#[must_use]
pub fn may_block() -> bool {
    AS_THREAD.get()
}

/// While it lives, a directory is this process's. A clone is the same lock.
#[derive(Clone, Debug, Default)]
pub struct DirLock(Arc<Mutex<Option<fs::File>>>);

impl DirLock {
    /// Keeps the directory until the process is gone, or until somebody gives a clone up: what this process
    /// still has on its way to the disk could land on what another has written there since.
    pub fn keep(&self) {
        std::mem::forget(self.clone());
    }

    /// Gives the directory up, for all clones.
    pub fn release(&self) {
        drop(self.0.lock().take());
    }
}

/// A directory that is held on to: nothing else can be taken for it, even once it is deleted.
#[derive(Debug)]
#[cfg_attr(not(unix), expect(dead_code, reason = "only the real disk has one"))]
pub struct HeldDir {
    dir: fs::File,
    path: PathBuf,
}

/// An open file. Positions are bytes from its beginning.
pub trait File: Send + Sync {
    /// Fills `buf` from `at`; `UnexpectedEof` if the file ends before.
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()>;
    /// Writes all of `buf` at `at`.
    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()>;
    /// Makes the file's bytes and length durable (fdatasync).
    fn sync(&self) -> io::Result<()>;
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Cuts or extends the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// True if it holds no byte.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Reads a file, at most so many bytes of it. Blocks.
pub fn read_file(disk: &dyn Disk, path: &Path, most: u64) -> io::Result<Vec<u8>> {
    read_start(&*disk.open(path, Open::Read)?, most)
}

fn read_start(file: &dyn File, most: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(file.len()?.min(most)).unwrap_or(usize::MAX)];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Makes a file, in the place of what a failure before may have left there. Blocks.
pub fn create_anew(disk: &dyn Disk, path: &Path) -> io::Result<Box<dyn File>> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => disk.open(path, Open::Create),
    }
}

/// Writes a small file of `dir` in the place of the one that is there. Durable when it returns. Blocks.
pub fn replace_file(disk: &dyn Disk, dir: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let file = create_anew(disk, &temporary)?;
    file.write_all_at(bytes, 0)?;
    file.sync()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(dir)
}
