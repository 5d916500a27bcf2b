//! An in-memory disk for tests, on which every write is durable immediately. Wrap it in a
//! `VolatileDisk` to simulate the loss of unsynced data.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::volatile::missing;
use crate::{Disk, File, Open, Space};

type SharedContents = Arc<Mutex<Vec<u8>>>;

/// An in-memory disk. Clones share the same contents.
#[derive(Clone, Debug, Default)]
pub struct MemDisk(Arc<Mutex<Tree>>);

#[derive(Debug, Default)]
struct Tree {
    files: BTreeMap<PathBuf, SharedContents>,
    dirs: BTreeSet<PathBuf>,
}

impl MemDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates or replaces a file with the given contents.
    pub(crate) fn put(&self, path: &Path, bytes: Vec<u8>) {
        let bytes = Arc::new(Mutex::new(bytes));
        self.0.lock().files.insert(path.to_path_buf(), bytes);
    }

    pub(crate) fn make_dir(&self, path: &Path) {
        self.0.lock().dirs.insert(path.to_path_buf());
    }
}

impl Disk for MemDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let mut tree = self.0.lock();
        if how == Open::Create {
            if tree.files.contains_key(path) {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            if let Some(dir) = path.parent()
                && !tree.dirs.contains(dir)
            {
                return Err(missing(dir));
            }
            tree.files
                .insert(path.to_path_buf(), SharedContents::default());
        }
        let bytes = tree.files.get(path).ok_or_else(|| missing(path))?;
        Ok(Box::new(MemFile(Arc::clone(bytes))))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut tree = self.0.lock();
        let bytes = tree.files.remove(from).ok_or_else(|| missing(from))?;
        tree.files.insert(to.to_path_buf(), bytes);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut tree = self.0.lock();
        if tree.dirs.contains(path) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let removed = tree.files.remove(path);
        removed.map(drop).ok_or_else(|| missing(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let mut tree = self.0.lock();
        if tree.files.keys().any(|file| file.starts_with(path)) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        if tree.dirs.remove(path) {
            Ok(())
        } else {
            Err(missing(path))
        }
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut tree = self.0.lock();
        if path.ancestors().any(|dir| tree.files.contains_key(dir)) {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        tree.dirs.extend(path.ancestors().map(Path::to_path_buf));
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        if self.0.lock().dirs.contains(path) {
            Ok(())
        } else {
            Err(missing(path))
        }
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let tree = self.0.lock();
        if !tree.dirs.contains(path) {
            return Err(missing(path));
        }
        let within = |entry: &&PathBuf| entry.parent() == Some(path);
        let mut paths: Vec<PathBuf> = tree.files.keys().filter(within).cloned().collect();
        paths.extend(tree.dirs.iter().filter(within).cloned());
        paths.sort();
        Ok(paths)
    }

    fn space(&self, _path: &Path) -> io::Result<Space> {
        Ok(Space {
            free: 1 << 40,
            total: 1 << 40,
        })
    }
}

struct MemFile(SharedContents);

/// Writes `buf` into a file's contents, extending them if necessary.
pub(crate) fn write_at(contents: &mut Vec<u8>, at: u64, buf: &[u8]) {
    let at = usize::try_from(at).unwrap_or(usize::MAX);
    let end = at + buf.len();
    contents.resize(contents.len().max(end), 0);
    contents[at..end].copy_from_slice(buf);
}

impl File for MemFile {
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        let at = usize::try_from(at).unwrap_or(usize::MAX);
        let bytes = self.0.lock();
        let found = bytes.get(at..at.saturating_add(buf.len()));
        buf.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn try_read_at(&self, buf: &mut [u8], at: u64) -> bool {
        self.read_exact_at(buf, at).is_ok()
    }

    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        write_at(&mut self.0.lock(), at, buf);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.lock().len() as u64)
    }
}
