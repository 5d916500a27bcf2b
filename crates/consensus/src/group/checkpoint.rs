//! A snapshot as a file outside its group: the replica's latest for a reader, or one that is restored.

use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use fanfare_host::Disk;

use super::Group;
use crate::StateMachine;
use crate::disk::{is_bad_data, reading};
use crate::snapshot::SnapshotFile;

/// A verified snapshot. It stays readable after a later one has replaced it.
#[derive(Clone)]
pub struct Checkpoint {
    pub(crate) file: SnapshotFile,
    first_block: Bytes,
}

impl Checkpoint {
    /// Verifies and opens a copy of a snapshot. This blocks.
    pub fn open(disk: &dyn Disk, path: PathBuf) -> io::Result<Self> {
        Self::of(SnapshotFile::open(disk, path)?)
    }

    fn of(file: SnapshotFile) -> io::Result<Self> {
        let first_block = file.first_block()?.unwrap_or_default();
        Ok(Self { file, first_block })
    }

    /// Returns the block that lists the state's files.
    #[must_use]
    pub fn first_block(&self) -> &Bytes {
        &self.first_block
    }

    /// Returns the size of the file in bytes.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.file.length
    }

    /// Reads up to `max_bytes` of the file from `offset` on. This blocks.
    pub fn read(&self, offset: u64, max_bytes: u64) -> io::Result<Bytes> {
        self.file.read(offset.min(self.file.length), max_bytes)
    }
}

impl<M: StateMachine> Group<M> {
    /// Verifies and returns the snapshot that is the latest when this is first polled. If it is
    /// corrupt, a new one becomes due.
    pub async fn checkpoint(&self) -> io::Result<Checkpoint> {
        let snapshots = &self.0.snapshots;
        let file = snapshots.current().ok_or(io::ErrorKind::NotFound)?;
        let verified = reading(&*snapshots.share().disk, snapshots.dir(), move || {
            file.verify()?;
            Checkpoint::of(file)
        });
        let verified = verified.await;
        if verified.as_ref().is_err_and(is_bad_data) {
            snapshots.growth().damage();
        }
        verified
    }
}
