//! The real file system.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::{DirLock, Disk, File, HeldDir, Open, Space};
use crate::system;

/// The name of a directory's lock file.
const LOCK: &str = "lock";
/// The number of bytes that [`File::free_gradually`] frees between syncs.
const FREE_STEP: u64 = 4 << 20;

/// The real file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(how != Open::Read);
        let file = options.create_new(how == Open::Create).open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    #[expect(clippy::disallowed_methods, reason = "this type wraps the file system")]
    fn read_configured(&self, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
        /// The contents of pipes that were already read. The cache is global because several nodes
        /// in one process share the same pipes.
        static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
        let mut pipes = PIPES.lock();
        if let Some(bytes) = pipes.get(path) {
            return Ok(bytes.clone());
        }
        let file = fs::File::open(path)?;
        let mut bytes = Vec::new();
        (&file).take(max_bytes).read_to_end(&mut bytes)?;
        if system::is_pipe(&file)? {
            pipes.insert(path.to_owned(), bytes.clone());
        }
        Ok(bytes)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        system::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        system::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        system::remove_dir(path)
    }

    #[expect(clippy::disallowed_methods, reason = "this type wraps the file system")]
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        system::sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path()));
        let mut paths: Vec<PathBuf> = entries.collect::<io::Result<_>>()?;
        paths.retain(|path| !system::is_aside(path));
        paths.sort();
        Ok(paths)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let [free, total] = system::space(path)?;
        Ok(Space { free, total })
    }

    fn lock(&self, dir: &Path, make: bool) -> io::Result<DirLock> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(make).create(make).truncate(false);
        let file = match options.open(dir.join(LOCK)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !make => {
                return Ok(DirLock::default());
            }
            opened => opened?,
        };
        match file.try_lock() {
            Ok(()) => {
                system::recover_dir(dir)?;
                Ok(DirLock(Arc::new(Mutex::new(Some(file)))))
            }
            Err(fs::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }

    fn hold(&self, dir: &Path) -> io::Result<Option<HeldDir>> {
        let path = dir.to_path_buf();
        Ok(system::hold_dir(dir)?.map(|dir| HeldDir { dir, path }))
    }
}

impl HeldDir {
    /// Returns false if the path now refers to another directory or to nothing. An error means that
    /// this could not be determined.
    pub fn still_exists(&self) -> io::Result<bool> {
        use io::ErrorKind::{NotADirectory, NotFound};
        match system::is_same_file(&self.dir, &self.path) {
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(false),
            found => found,
        }
    }
}

struct RealFile(fs::File);

impl File for RealFile {
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        system::read_exact_at(&self.0, buf, at)
    }

    fn try_read_at(&self, buf: &mut [u8], at: u64) -> bool {
        system::read_cached(&self.0, buf, at)
    }

    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        system::write_all_at(&self.0, buf, at)
    }

    fn sync(&self) -> io::Result<()> {
        system::sync_data(&self.0)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn modified_ms(&self) -> Option<u64> {
        let modified = self.0.metadata().ok()?.modified().ok()?;
        let since = modified.duration_since(std::time::UNIX_EPOCH).ok()?;
        u64::try_from(since.as_millis()).ok()
    }

    fn uncache(&self) -> io::Result<()> {
        system::uncache(&self.0)
    }

    fn free_gradually(&mut self, has_time: &dyn Fn() -> bool) -> io::Result<()> {
        let metadata = self.0.metadata()?;
        let mut length = metadata.len();
        while system::is_unlinked(&metadata) && length > FREE_STEP && has_time() {
            length -= FREE_STEP;
            self.0.set_len(length)?;
            system::sync_data(&self.0)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
