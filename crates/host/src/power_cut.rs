//! Models the disk state after a power cut: everything that was synced, plus any subset of the
//! rest.
//!
//! Each unsynced block and each unsynced directory entry is kept or lost independently of the
//! others.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use crate::MemDisk;
use crate::memory::write_at;
use crate::volatile::Write;

/// Identifies a file regardless of its name, like an inode number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileId(pub(crate) u64);

/// The target of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    Dir,
    File(FileId),
}

/// A change to the disk, or a sync. `done` is true if the call reported success.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    Put(PathBuf, Node),
    Move {
        from: PathBuf,
        to: PathBuf,
        node: Node,
    },
    Remove(PathBuf),
    SyncDir(PathBuf),
    Write {
        file: FileId,
        write: Write,
        done: bool,
    },
    Sync {
        file: FileId,
        done: bool,
    },
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |done: &bool| if *done { "" } else { ", failed" };
        match self {
            Self::Put(path, Node::Dir) => write!(f, "mkdir {}", path.display()),
            Self::Put(path, Node::File(id)) => write!(f, "create {} = {}", path.display(), id.0),
            Self::Move { from, to, .. } => {
                write!(f, "rename {} to {}", from.display(), to.display())
            }
            Self::Remove(path) => write!(f, "remove {}", path.display()),
            Self::SyncDir(path) => write!(f, "sync {}", path.display()),
            Self::Write { file, write, done } => {
                let (at, length) = (write.at, write.bytes.len());
                write!(f, "write {} at {at}, {length} bytes{}", file.0, word(done))
            }
            Self::Sync { file, done } => write!(f, "sync {}{}", file.0, word(done)),
        }
    }
}

/// The durability of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    /// The next sync makes it durable.
    Unsynced,
    /// Its write or sync failed, so no later sync makes it durable, even one that reports success.
    Failed,
    Durable,
}

/// A file's durable bytes, and its later changes in order.
#[derive(Clone, Debug, Default)]
struct Content {
    base: Vec<u8>,
    later: Vec<(Write, Durability)>,
}

impl Content {
    /// Applies the leading durable changes to the base.
    fn settle(&mut self) {
        let open = |(_, durability): &(Write, Durability)| *durability != Durability::Durable;
        let durable = self.later.iter().position(open);
        for (change, _) in self.later.drain(..durable.unwrap_or(self.later.len())) {
            write_at(&mut self.base, change.at, &change.bytes);
        }
    }
}

/// A disk at the moment of a power cut: its durable state and its unsynced changes.
#[derive(Clone, Debug, Default)]
pub struct PowerCut {
    names: BTreeMap<PathBuf, Node>,
    /// The unsynced changes to directory entries, in order.
    open: Vec<Call>,
    files: BTreeMap<FileId, Content>,
}

fn paths(call: &Call) -> Vec<&Path> {
    match call {
        Call::Put(path, _) | Call::Remove(path) => vec![path],
        Call::Move { from, to, .. } => vec![from, to],
        Call::SyncDir(_) | Call::Write { .. } | Call::Sync { .. } => vec![],
    }
}

fn rename(names: &mut BTreeMap<PathBuf, Node>, call: &Call) {
    match call {
        Call::Put(path, node) => drop(names.insert(path.clone(), *node)),
        Call::Remove(path) => drop(names.remove(path)),
        Call::Move { from, to, node } => {
            names.remove(from);
            names.insert(to.clone(), *node);
        }
        Call::SyncDir(_) | Call::Write { .. } | Call::Sync { .. } => {}
    }
}

impl PowerCut {
    pub(crate) fn begin(&mut self, names: BTreeMap<PathBuf, Node>) {
        self.names = names;
    }

    pub(crate) fn hold(&mut self, file: FileId, base: Vec<u8>) {
        let later = Vec::new();
        self.files.insert(file, Content { base, later });
    }

    pub(crate) fn record(&mut self, call: &Call) {
        let outcome = |done: bool, on_success| match done {
            true => on_success,
            false => Durability::Failed,
        };
        match call {
            Call::Put(..) | Call::Move { .. } | Call::Remove(_) => self.open.push(call.clone()),
            Call::SyncDir(dir) => self.sync_dir(dir),
            Call::Sync { file, done } => {
                let content = self.files.entry(*file).or_default();
                let fresh = content.later.iter_mut().map(|(_, durability)| durability);
                for durability in fresh.filter(|durability| **durability == Durability::Unsynced) {
                    *durability = outcome(*done, Durability::Durable);
                }
                content.settle();
            }
            Call::Write { file, write, done } => {
                let later = &mut self.files.entry(*file).or_default().later;
                later.push((write.clone(), outcome(*done, Durability::Unsynced)));
            }
        }
    }

    /// Makes a directory's entries durable. This includes both paths of a rename, and all earlier
    /// changes to the same paths.
    fn sync_dir(&mut self, dir: &Path) {
        let mut touched: BTreeSet<PathBuf> = BTreeSet::new();
        let mut durable = vec![false; self.open.len()];
        for (call, durable) in self.open.iter().zip(&mut durable).rev() {
            let paths = paths(call);
            *durable = paths
                .iter()
                .any(|path| path.parent() == Some(dir) || touched.contains(*path));
            if *durable {
                touched.extend(paths.into_iter().map(Path::to_path_buf));
            }
        }
        let mut durable = durable.into_iter();
        let names = &mut self.names;
        self.open.retain(|call| {
            let now = durable.next().unwrap_or(false);
            if now {
                rename(names, call);
            }
            !now
        });
    }

    /// Returns the number of unsynced blocks and directory changes, each of which may or may not
    /// survive.
    #[must_use]
    pub fn open(&self) -> usize {
        let later = self.files.values().flat_map(|content| &content.later);
        let open = later.filter(|(_, durability)| *durability != Durability::Durable);
        self.open.len() + open.flat_map(|(change, _)| change.blocks()).count()
    }

    /// Builds the disk that remains. `keep` is called for each unsynced item and decides whether it
    /// survives.
    #[must_use]
    pub fn disk(&self, mut keep: impl FnMut() -> bool) -> MemDisk {
        let mut names = self.names.clone();
        for call in &self.open {
            if keep() {
                rename(&mut names, call);
            }
        }
        let mut files: BTreeMap<FileId, Vec<u8>> = BTreeMap::new();
        for (id, content) in &self.files {
            let mut bytes = content.base.clone();
            for (change, durability) in &content.later {
                for (at, block) in change.blocks() {
                    if *durability == Durability::Durable || keep() {
                        write_at(&mut bytes, at, block);
                    }
                }
            }
            files.insert(*id, bytes);
        }
        let disk = MemDisk::new();
        disk.make_dir(Path::new("/"));
        let there = |path: &Path| {
            // The root directory always exists.
            let mut above = path
                .ancestors()
                .skip(1)
                .filter(|dir| dir.parent().is_some());
            above.all(|dir| names.get(dir) == Some(&Node::Dir))
        };
        for (path, node) in names.iter().filter(|(path, _)| there(path)) {
            match node {
                Node::Dir => disk.make_dir(path),
                Node::File(id) => disk.put(path, files.get(id).cloned().unwrap_or_default()),
            }
        }
        disk
    }
}
