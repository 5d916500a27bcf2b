//! Helpers for all files of a store: running blocking work, creating directories and telling errors
//! apart.

use std::io;
use std::path::Path;

use fanfare_host::{Disk, Operation, run_blocking, run_blocking_for, system};

/// Runs blocking disk work off the async runtime.
pub(crate) async fn blocking<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    run_blocking(disk, work)
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error)))
}

/// Like [`blocking`], for work that reads the file at `path`.
pub(crate) async fn reading<T: Send + 'static>(
    disk: &dyn Disk,
    path: &Path,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    run_blocking_for(disk, Operation::Read, path, work)
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error)))
}

/// Creates a directory and any missing parents, and makes all the new entries durable.
pub(crate) fn create_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let is_new = |path: &Path| {
        let found = disk.list(path);
        found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    };
    let mut above = dir.ancestors().skip(1);
    let mut touched = Vec::new();
    // The first existing ancestor gains an entry, so it must be synced too.
    while let Some(path) = above.next().filter(|path| !path.as_os_str().is_empty()) {
        touched.push(path);
        if !is_new(path) {
            break;
        }
    }
    disk.create_dir_all(dir)?;
    disk.sync_dir(dir)?;
    touched.into_iter().try_for_each(|path| disk.sync_dir(path))
}

/// Returns true if a read failed because of corrupt data or a bad sector. Other replicas still have
/// that data.
pub(crate) fn is_bad_data(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData || system::is_bad_sector(error)
}

/// Returns true if the error means that the volume is full, which is not a disk failure.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
    )
}
