//! A disk that simulates power loss.
//!
//! File contents reach the underlying disk on `sync`, and directory entries on `sync_dir`. `kill`
//! discards everything else. Directories themselves are created and removed immediately.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::{DirLock, Disk, File, HeldDir, Open, Operation, Space, create_replacing};

pub(crate) fn missing(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, path.display().to_string())
}

/// The unit that a power cut keeps or loses atomically.
const BLOCK: usize = 512;

/// A write that has not reached the disk yet.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) at: u64,
    pub(crate) bytes: Arc<[u8]>,
}

impl Write {
    /// Returns the offset and bytes of each block, which a power cut keeps or loses on its own.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let to_boundary = BLOCK - usize::try_from(self.at % BLOCK as u64).unwrap_or(0);
        let (first, rest) = self.bytes.split_at(to_boundary.min(self.bytes.len()));
        let starts = (self.at + first.len() as u64..).step_by(BLOCK);
        let first = (!first.is_empty()).then_some((self.at, first));
        first.into_iter().chain(starts.zip(rest.chunks(BLOCK)))
    }

    /// Applies the write to `buf`, which holds the file's bytes from offset `at`.
    fn overlay(&self, buf: &mut [u8], at: u64) {
        let within = |to: u64| usize::try_from(to.saturating_sub(at)).unwrap_or(usize::MAX);
        let start = within(self.at).min(buf.len());
        let end = within(self.at + self.bytes.len() as u64).min(buf.len());
        if start < end {
            let skip = usize::try_from(at.saturating_sub(self.at)).unwrap_or(usize::MAX);
            buf[start..end].copy_from_slice(&self.bytes[skip..skip + end - start]);
        }
    }
}

/// A disk that loses its unsynced changes on [`kill`](Self::kill). Clones share the same state.
///
/// Every call fails after a kill. To simulate a restart, create a new one over the same underlying
/// disk.
#[derive(Clone)]
pub struct VolatileDisk(Arc<Shared>);

struct Shared {
    inner: Arc<dyn Disk>,
    names: Mutex<BTreeMap<PathBuf, Name>>,
    /// The directory locks, which a power loss releases just as a process exit does.
    locks: Mutex<Vec<DirLock>>,
    dead: AtomicBool,
}

/// A directory entry that has been opened, or that differs from the underlying disk.
struct Name {
    /// The file, or `None` if it was removed.
    node: Option<Arc<Node>>,
    /// Whether the underlying disk has the same entry.
    durable: bool,
}

#[derive(Default)]
struct Node(Mutex<Content>);

#[derive(Default)]
struct Content {
    /// The path and file on the underlying disk, or `None` until the directory entry is first
    /// synced.
    home: Option<(PathBuf, Box<dyn File>)>,
    /// The synced changes of a file that is not on the underlying disk yet.
    held: Vec<Write>,
    /// The unsynced changes.
    fresh: Vec<Write>,
    len: u64,
}

impl Name {
    /// Creates an entry whose directory has not been synced yet.
    fn fresh(node: Option<Arc<Node>>) -> Self {
        let durable = false;
        Self { node, durable }
    }

    /// Returns true if the underlying disk stores this file under `path`.
    fn is_stored_at(&self, path: &Path) -> bool {
        let content = self.node.as_ref().map(|node| node.0.lock());
        let home = content.as_ref().and_then(|content| content.home.as_ref());
        home.is_some_and(|(home, _)| home == path)
    }
}

impl VolatileDisk {
    /// Creates a disk that writes its synced data to `inner`.
    #[must_use]
    pub fn new(inner: Arc<dyn Disk>) -> Self {
        Self(Arc::new(Shared {
            inner,
            names: Mutex::default(),
            locks: Mutex::default(),
            dead: AtomicBool::new(false),
        }))
    }

    /// Cuts the power. All unsynced changes are lost, and every later call fails.
    pub fn kill(&self) {
        // No block is written, so this cannot fail.
        self.kill_keeping(|| false).ok();
    }

    /// Cuts the power while unsynced writes are in flight. `keep` is called for each block, in the
    /// order in which the file was written, and decides whether it reaches the disk.
    pub fn kill_keeping(&self, mut keep: impl FnMut() -> bool) -> io::Result<()> {
        let mut names = self.0.names.lock();
        self.0.dead.store(true, Ordering::SeqCst);
        for name in names.values() {
            let Some(node) = &name.node else { continue };
            // Taking the lock waits for a running sync, which must finish before the directory is
            // unlocked for another writer.
            let content = node.0.lock();
            let Some((_, file)) = &content.home else {
                continue;
            };
            for (at, block) in content.fresh.iter().flat_map(Write::blocks) {
                if keep() {
                    file.write_all_at(block, at)?;
                }
            }
        }
        self.0.unlock();
        names.clear();
        Ok(())
    }
}

/// The error that every call returns after a kill. It marks a deliberate stop, not a disk failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the disk lost power")]
pub struct PowerLost;

impl PowerLost {
    /// Returns true if `error` was caused by a simulated power loss.
    #[must_use]
    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}

impl Shared {
    fn unlock(&self) {
        self.locks.lock().drain(..).for_each(|held| held.release());
    }

    fn alive(&self) -> io::Result<()> {
        if self.dead.load(Ordering::SeqCst) {
            return Err(io::Error::other(PowerLost));
        }
        Ok(())
    }

    /// Looks up an existing file, opening it on the underlying disk if necessary.
    fn load(&self, names: &mut BTreeMap<PathBuf, Name>, path: &Path) -> io::Result<Arc<Node>> {
        if let Some(name) = names.get(path) {
            return name.node.clone().ok_or_else(|| missing(path));
        }
        let file = self.inner.open(path, Open::Write)?;
        let content = Content {
            len: file.len()?,
            home: Some((path.to_path_buf(), file)),
            ..Content::default()
        };
        let node = Arc::new(Node(Mutex::new(content)));
        let name = Name {
            node: Some(Arc::clone(&node)),
            durable: true,
        };
        names.insert(path.to_path_buf(), name);
        Ok(node)
    }

    /// Writes one changed entry to the underlying disk. Returns true, without writing it, if
    /// another file must first be renamed away from that path.
    fn settle(
        &self,
        names: &BTreeMap<PathBuf, Name>,
        path: &Path,
        name: &Name,
    ) -> io::Result<bool> {
        let mut others = names.iter().filter(|(at, _)| *at != path);
        if others.any(|(_, other)| other.is_stored_at(path)) {
            return Ok(true);
        }
        let Some(node) = &name.node else {
            return match self.inner.remove(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                _ => Ok(false),
            };
        };
        let mut content = node.0.lock();
        if let Some((home, _)) = &mut content.home {
            if home != path {
                self.inner.rename(home, path)?;
                *home = path.to_path_buf();
            }
            return Ok(false);
        }
        // Write under a temporary name, so that the file appears below with all its synced data.
        let mut temporary = path.as_os_str().to_os_string();
        temporary.push(".unsynced");
        let temporary = PathBuf::from(temporary);
        let file = match self.inner.open(&temporary, Open::Create) {
            // An earlier process was killed before its rename.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                create_replacing(&*self.inner, &temporary)?
            }
            opened => opened?,
        };
        for change in content.held.drain(..) {
            file.write_all_at(&change.bytes, change.at)?;
        }
        file.sync()?;
        self.inner.rename(&temporary, path)?;
        content.home = Some((path.to_path_buf(), file));
        Ok(false)
    }
}

impl Disk for VolatileDisk {
    fn lag(&self) -> Option<std::time::Duration> {
        self.0.inner.lag()
    }

    fn lag_of(&self, operation: Operation, path: &Path) -> Option<std::time::Duration> {
        self.0.inner.lag_of(operation, path)
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let mut names = self.0.names.lock();
        self.0.alive()?;
        let node = match (self.0.load(&mut names, path), how) {
            (Ok(_), Open::Create) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Ok(node), Open::Read | Open::Write) => node,
            (Err(error), Open::Create) if error.kind() == io::ErrorKind::NotFound => {
                if let Some(dir) = path.parent() {
                    self.0.inner.list(dir)?;
                }
                let node = Arc::new(Node::default());
                names.insert(path.to_path_buf(), Name::fresh(Some(Arc::clone(&node))));
                node
            }
            (Err(error), Open::Create | Open::Read | Open::Write) => return Err(error),
        };
        Ok(Box::new(VolatileFile {
            node,
            disk: Arc::clone(&self.0),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut names = self.0.names.lock();
        self.0.alive()?;
        let node = self.0.load(&mut names, from)?;
        names.insert(from.to_path_buf(), Name::fresh(None));
        names.insert(to.to_path_buf(), Name::fresh(Some(node)));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut names = self.0.names.lock();
        self.0.alive()?;
        self.0.load(&mut names, path)?;
        names.insert(path.to_path_buf(), Name::fresh(None));
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.sync_dir(path)?;
        self.0.inner.remove_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.alive()?;
        self.0.inner.create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut names = self.0.names.lock();
        self.0.alive()?;
        loop {
            let changed =
                |(at, name): &(&PathBuf, &Name)| !name.durable && at.parent() == Some(path);
            let todo: Vec<PathBuf> = names
                .iter()
                .filter(changed)
                .map(|(at, _)| at.clone())
                .collect();
            let before = todo.len();
            let mut waiting = 0;
            for at in todo {
                let Some(name) = names.get(&at) else { continue };
                if self.0.settle(&names, &at, name)? {
                    waiting += 1;
                } else if let Some(name) = names.get_mut(&at) {
                    name.durable = true;
                }
            }
            names.retain(|_, name| name.node.is_some() || !name.durable);
            if waiting == 0 || waiting == before {
                break;
            }
        }
        self.0.inner.sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let names = self.0.names.lock();
        self.0.alive()?;
        let mut paths = self.0.inner.list(path)?;
        paths.retain(|at| names.get(at).is_none_or(|name| name.node.is_some()));
        for (at, name) in names.iter() {
            if name.node.is_some() && at.parent() == Some(path) && !paths.contains(at) {
                paths.push(at.clone());
            }
        }
        paths.sort();
        Ok(paths)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.0.alive()?;
        self.0.inner.space(path)
    }

    fn lock(&self, dir: &Path, make: bool) -> io::Result<DirLock> {
        self.0.alive()?;
        let held = self.0.inner.lock(dir, make)?;
        self.0.locks.lock().push(held.clone());
        Ok(held)
    }

    fn hold(&self, dir: &Path) -> io::Result<Option<HeldDir>> {
        self.0.inner.hold(dir)
    }
}

struct VolatileFile {
    node: Arc<Node>,
    disk: Arc<Shared>,
}

impl File for VolatileFile {
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        self.disk.alive()?;
        let content = self.node.0.lock();
        if at.saturating_add(buf.len() as u64) > content.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        buf.fill(0);
        if let Some((_, file)) = &content.home {
            let below = file.len()?.saturating_sub(at);
            let below = usize::try_from(below).unwrap_or(usize::MAX).min(buf.len());
            file.read_exact_at(&mut buf[..below], at)?;
        }
        for change in content.held.iter().chain(&content.fresh) {
            change.overlay(buf, at);
        }
        Ok(())
    }

    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.disk.alive()?;
        let mut content = self.node.0.lock();
        content.len = content.len.max(at + buf.len() as u64);
        let bytes = buf.into();
        content.fresh.push(Write { at, bytes });
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut content = self.node.0.lock();
        self.disk.alive()?;
        let content = &mut *content;
        match &content.home {
            Some((_, file)) => {
                for change in content.fresh.drain(..) {
                    file.write_all_at(&change.bytes, change.at)?;
                }
                file.sync()
            }
            None => {
                content.held.append(&mut content.fresh);
                Ok(())
            }
        }
    }

    fn len(&self) -> io::Result<u64> {
        self.disk.alive()?;
        Ok(self.node.0.lock().len)
    }
}

#[cfg(test)]
mod tests;
