//! Helpers that read, copy and damage the files of a test disk, and write to a log on it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fanfare_core::id::Term;
use fanfare_host::{Disk, MemDisk, Open, Operation, read_file};

use crate::wal::{Job, Record, Wal};
use crate::{LogPosition, OnPoison, Store};

/// Every kind of call that changes a disk.
pub(crate) const WRITES: [Operation; 6] = [
    Operation::Create,
    Operation::Write,
    Operation::Sync,
    Operation::Rename,
    Operation::SyncDir,
    Operation::Remove,
];

/// Returns a handler for fatal disk errors that fails the test.
pub(crate) fn never() -> OnPoison {
    Arc::new(|error: &io::Error| panic!("{error}"))
}

pub(crate) fn bytes_of(disk: &dyn Disk, path: &Path) -> Vec<u8> {
    read_file(disk, path, u64::MAX).unwrap()
}

/// Returns all files under a directory with their contents.
pub(crate) fn files_below(disk: &dyn Disk, dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for path in disk.list(dir).unwrap_or_default() {
        match read_file(disk, &path, u64::MAX) {
            Ok(bytes) => found.push((path, bytes)),
            Err(_) => found.extend(files_below(disk, &path)),
        }
    }
    found
}

/// Creates a file and its parent directories.
pub(crate) fn put_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) {
    disk.create_dir_all(path.parent().unwrap()).unwrap();
    let file = disk.open(path, Open::Create).unwrap();
    file.write_all_at(bytes, 0).unwrap();
}

/// Returns a disk with a copy of the directory of `path`, and `damage` applied to that file.
pub(crate) fn damaged(disk: &MemDisk, path: &Path, damage: impl FnOnce(&mut Vec<u8>)) -> MemDisk {
    let mut files = files_below(disk, path.parent().unwrap());
    damage(&mut files.iter_mut().find(|file| file.0 == path).unwrap().1);
    let copy = MemDisk::new();
    for (path, bytes) in files {
        put_file(&copy, &path, &bytes);
    }
    copy
}

pub(crate) fn at(term: u64, index: u64) -> LogPosition {
    let term = Term(term);
    LogPosition { term, index }
}

/// Writes and syncs records of one replica.
pub(crate) fn commit(wal: &mut Wal, replica: u64, records: Vec<Record>) -> io::Result<()> {
    let mut job = Job::new(replica, records);
    wal.stage(&mut job);
    wal.commit(&[job])
}

/// Submits records of one replica to a store's log. Returns true once they are durable, and false
/// if the log fails.
pub(crate) async fn append(store: &Store, replica: u64, records: Vec<Record>) -> bool {
    let job = Job::new(replica, records);
    store.log().submit_and_wait(job).await.is_ok()
}
