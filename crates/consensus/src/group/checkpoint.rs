//! Gives a reader outside the group the replica's latest snapshot, as a file.

use std::io;

use bytes::Bytes;

use super::Group;
use crate::StateMachine;
use crate::disk::{is_bad_data, reading};
use crate::snapshot::SnapshotFile;

/// A verified snapshot. It stays readable after a later one has replaced it.
#[derive(Clone)]
pub struct Checkpoint {
    file: SnapshotFile,
    first_block: Bytes,
}

impl Checkpoint {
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
            let first_block = file.first_block()?.unwrap_or_default();
            Ok(Checkpoint { file, first_block })
        });
        let verified = verified.await;
        if verified.as_ref().is_err_and(is_bad_data) {
            snapshots.growth().damage();
        }
        verified
    }
}
