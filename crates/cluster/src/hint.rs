//! The hint, a copy of the view in the data directory.
//!
//! At startup it provides the members' last known addresses and the id of this node's metadata
//! replica. It is never served, because the group's log is the source of truth.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::view::View;
use fanfare_host::{Disk, read_file, replace_file};
use fanfare_rpc::convert::stored::{decode_view, encode_view};
use tokio::sync::Mutex;

use crate::HintError;

const MAGIC: &[u8; 8] = b"ffview1\n";
/// The size of the header: magic, the `begun` flag, and a CRC-32C of that flag and the view.
const HEAD: usize = 13;
/// The maximum number of bytes that are read from the file.
const MAX_BYTES: u64 = 64 << 20;

/// The contents of the hint file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hint {
    /// Whether this node's metadata replica has had a log. If so, an empty log means that data was
    /// lost.
    pub(crate) begun: bool,
    pub(crate) view: View,
}

impl Hint {
    /// Reads the hint in `dir`. Returns `None` if it is missing or corrupt.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, HintError> {
        let path = path(dir);
        match read_file(disk, &path, MAX_BYTES) {
            Ok(stored) => Ok(parse(&stored)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(HintError::Disk { path, source }),
        }
    }

    /// Durably replaces the hint in `dir`.
    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), HintError> {
        let view = encode_view(&self.view);
        let mut stored = Vec::with_capacity(HEAD + view.len());
        stored.extend_from_slice(MAGIC);
        stored.push(u8::from(self.begun));
        stored.extend_from_slice(&checksum(self.begun, &view).to_be_bytes());
        stored.extend_from_slice(&view);
        let path = path(dir);
        let written = replace_file(disk, dir, &path, &stored);
        written.map_err(|source| HintError::Disk { path, source })
    }
}

/// Serializes writes to a file. The blocking work owns the lock, because a write continues even if
/// its caller is cancelled.
#[derive(Debug, Default)]
pub(crate) struct WriteLock(Arc<Mutex<()>>);

impl WriteLock {
    /// Acquires the lock, and returns `work` wrapped so that it releases the lock when it finishes.
    pub(crate) async fn take<T, F: FnOnce(&dyn Disk, &Path) -> T>(
        &self,
        work: F,
    ) -> impl FnOnce(&dyn Disk, &Path) -> T + use<T, F> {
        let turn = Arc::clone(&self.0).lock_owned().await;
        move |disk, dir| {
            let _turn = turn;
            work(disk, dir)
        }
    }
}

/// Returns the path of the hint in `dir`.
pub(crate) fn path(dir: &Path) -> PathBuf {
    dir.join("view.hint")
}

fn parse(stored: &[u8]) -> Option<Hint> {
    let (head, view) = stored.split_at_checked(HEAD)?;
    let (begun, crc) = head.strip_prefix(MAGIC)?.split_first()?;
    let begun = match begun {
        0 => false,
        1 => true,
        _ => return None,
    };
    if crc != checksum(begun, view).to_be_bytes() {
        return None;
    }
    let view = decode_view(&Bytes::copy_from_slice(view)).ok()?;
    Some(Hint { begun, view })
}

fn checksum(begun: bool, view: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&[u8::from(begun)]), view)
}

#[cfg(test)]
mod tests;
