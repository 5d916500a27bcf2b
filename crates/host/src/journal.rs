//! A disk that records every change, so that a test can enumerate the states that a power cut at
//! any moment could leave. `power_cut` computes those states.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::power_cut::{Call, FileId, Node, PowerCut};
use crate::volatile::Write;
use crate::{DirLock, Disk, File, HeldDir, Open, Space, read_file};

/// Records the changes made to the underlying disk. Clones share the same disk and journal.
#[derive(Clone)]
pub struct JournalDisk {
    inner: Arc<dyn Disk>,
    journal: Arc<Mutex<Journal>>,
}

#[derive(Default)]
struct Journal {
    /// The state before the first call.
    start: PowerCut,
    calls: Vec<Call>,
    /// The file or directory that each path currently refers to.
    names: BTreeMap<PathBuf, Node>,
    files: u64,
}

impl Journal {
    fn file(&mut self) -> FileId {
        self.files += 1;
        FileId(self.files)
    }
}

impl JournalDisk {
    /// Creates a disk whose initial state is the contents of `inner` under `root`, all treated as
    /// durable.
    pub fn new(inner: Arc<dyn Disk>, root: &Path) -> io::Result<Self> {
        let mut journal = Journal::default();
        if inner.list(root).is_ok() {
            for dir in root.ancestors() {
                journal.names.insert(dir.to_path_buf(), Node::Dir);
            }
            load(inner.as_ref(), root, &mut journal)?;
        }
        journal.start.begin(journal.names.clone());
        let journal = Arc::new(Mutex::new(journal));
        Ok(Self { inner, journal })
    }

    /// Returns the number of changes and syncs so far, including failed ones.
    #[must_use]
    pub fn calls(&self) -> usize {
        self.journal.lock().calls.len()
    }

    /// Simulates a power cut after the first `calls` calls.
    #[must_use]
    pub fn cut(&self, calls: usize) -> PowerCut {
        let journal = self.journal.lock();
        let mut cut = journal.start.clone();
        for call in journal.calls.iter().take(calls) {
            cut.record(call);
        }
        cut
    }

    /// Formats the final `last` of the first `calls` calls, for a test's failure message.
    #[must_use]
    pub fn describe_calls(&self, calls: usize, last: usize) -> String {
        let journal = self.journal.lock();
        let shown = journal.calls.iter().enumerate().take(calls);
        let shown = shown.skip(calls.saturating_sub(last));
        shown
            .map(|(at, call)| format!("{at:>5} {call}\n"))
            .collect()
    }
}

fn load(disk: &dyn Disk, dir: &Path, journal: &mut Journal) -> io::Result<()> {
    for path in disk.list(dir)? {
        if disk.list(&path).is_ok() {
            journal.names.insert(path.clone(), Node::Dir);
            load(disk, &path, journal)?;
            continue;
        }
        let bytes = read_file(disk, &path, u64::MAX)?;
        let id = journal.file();
        journal.start.hold(id, bytes);
        journal.names.insert(path, Node::File(id));
    }
    Ok(())
}

impl Disk for JournalDisk {
    fn lag(&self) -> Option<std::time::Duration> {
        self.inner.lag()
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let mut journal = self.journal.lock();
        let inner = self.inner.open(path, how)?;
        let id = match journal.names.get(path) {
            Some(Node::File(id)) => *id,
            Some(Node::Dir) | None => {
                let id = journal.file();
                journal.names.insert(path.to_path_buf(), Node::File(id));
                journal
                    .calls
                    .push(Call::Put(path.to_path_buf(), Node::File(id)));
                id
            }
        };
        Ok(Box::new(JournalFile {
            inner,
            id,
            journal: Arc::clone(&self.journal),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut journal = self.journal.lock();
        self.inner.rename(from, to)?;
        if let Some(node) = journal.names.remove(from) {
            journal.names.insert(to.to_path_buf(), node);
            journal.calls.push(Call::Move {
                from: from.to_path_buf(),
                to: to.to_path_buf(),
                node,
            });
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut journal = self.journal.lock();
        self.inner.remove(path)?;
        journal.names.remove(path);
        journal.calls.push(Call::Remove(path.to_path_buf()));
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let mut journal = self.journal.lock();
        self.inner.remove_dir(path)?;
        journal.names.remove(path);
        journal.calls.push(Call::Remove(path.to_path_buf()));
        Ok(())
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut journal = self.journal.lock();
        self.inner.create_dir_all(path)?;
        let mut dirs: Vec<&Path> = path.ancestors().collect();
        dirs.reverse();
        for dir in dirs {
            if dir.parent().is_some() && !journal.names.contains_key(dir) {
                journal.names.insert(dir.to_path_buf(), Node::Dir);
                journal.calls.push(Call::Put(dir.to_path_buf(), Node::Dir));
            }
        }
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut journal = self.journal.lock();
        self.inner.sync_dir(path)?;
        journal.calls.push(Call::SyncDir(path.to_path_buf()));
        Ok(())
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

struct JournalFile {
    inner: Box<dyn File>,
    id: FileId,
    journal: Arc<Mutex<Journal>>,
}

impl File for JournalFile {
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        self.inner.read_exact_at(buf, at)
    }

    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        let (file, bytes) = (self.id, Arc::from(buf));
        let mut journal = self.journal.lock();
        let result = self.inner.write_all_at(buf, at);
        let (write, done) = (Write { at, bytes }, result.is_ok());
        journal.calls.push(Call::Write { file, write, done });
        result
    }

    fn sync(&self) -> io::Result<()> {
        let mut journal = self.journal.lock();
        let result = self.inner.sync();
        let (file, done) = (self.id, result.is_ok());
        journal.calls.push(Call::Sync { file, done });
        result
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}

#[cfg(test)]
mod tests;
