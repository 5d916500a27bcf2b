//! Helpers that read, copy and damage the files of a test disk, and write to a log on it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::Term;
use fanfare_host::simulated::InlineDisk;
use fanfare_host::{Disk, MemDisk, Open, Operation, RealClock, SeededRng, SystemRng, read_file};

use crate::context::StoreContext;
use crate::snapshot::Snapshots;
use crate::wal::{Job, Record, Wal, WalOptions};
use crate::{LogPosition, OnPoison, OpenError, Store, StoreOptions};

/// The directory of a test node's store, and that of its log.
pub(crate) const DIR: &str = "/data";
pub(crate) const LOG: &str = "/data/log";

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

/// Returns store options with small segments and frequent snapshots.
pub(crate) fn options() -> StoreOptions {
    StoreOptions {
        segment_bytes: 64 << 10,
        snapshot_after: 4 << 10,
        ..StoreOptions::new(Arc::new(RealClock::new()), Arc::new(SystemRng))
    }
}

/// Returns a simulated disk with the files of `disk`.
pub(crate) fn inline(disk: &MemDisk) -> InlineDisk {
    InlineDisk::new(disk.clone(), Duration::from_millis(1))
}

/// Opens a store that needs no threads.
pub(crate) fn open_store(disk: &MemDisk) -> Result<Store, OpenError> {
    open_store_on(&inline(disk))
}

/// Opens a store, which has threads unless `disk` is simulated.
pub(crate) fn open_store_on(disk: &(impl Disk + Clone)) -> Result<Store, OpenError> {
    Store::open(Arc::new(disk.clone()), DIR, options(), never())
}

/// Opens the snapshots in [`DIR`].
pub(crate) fn open_snapshots(disk: &(impl Disk + Clone)) -> io::Result<Snapshots> {
    let context = StoreContext::new(Arc::new(disk.clone()), &options(), never());
    Snapshots::open(context, DIR.into())
}

/// Returns the options of a log that always writes the same bytes, and has no threads.
pub(crate) fn log_options(segment_bytes: u64) -> WalOptions {
    WalOptions {
        segment_bytes,
        carry_bytes: 256,
        ahead: false,
        ..WalOptions::new(Arc::new(SeededRng::new(7)))
    }
}

pub(crate) fn open_log(disk: impl Disk, options: WalOptions) -> Result<Wal, OpenError> {
    Wal::open(Arc::new(disk), Path::new(LOG), options)
}

/// Returns an entry of term 1 with a payload of `size` bytes.
pub(crate) fn sized_entry(index: u64, size: usize) -> Record {
    Record::entry(1, index, 1, vec![7; size].into())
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
