//! Removes and replaces open files on Windows. On some of its file systems, an open file cannot be
//! replaced, and a removed one keeps its name until it is closed. It can be renamed, though, so it is
//! first moved aside, to a name that listings leave out.

#![expect(clippy::disallowed_methods, reason = "this module wraps the system")]

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use crate::rng::{Rng as _, SystemRng};

/// The extension of what is only waiting to be deleted.
const REMOVED: &str = "fanfare-removed";
/// The extension that is added to a file until its replacement has its name.
const REPLACED: &str = "fanfare-replaced";
/// A virus scanner or an indexer can keep a new file from being renamed, usually for less than a
/// second.
const RETRIES: u32 = 50;
const RETRY_DELAY: Duration = Duration::from_millis(20);
const ERROR_SHARING_VIOLATION: i32 = 32;

pub(super) fn is_in_use(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
        || error.raw_os_error() == Some(ERROR_SHARING_VIOLATION)
}

fn retry_while_in_use(mut call: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    for _ in 0..RETRIES {
        match call() {
            Err(error) if is_in_use(&error) => std::thread::sleep(RETRY_DELAY),
            done => return done,
        }
    }
    call()
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    retry_while_in_use(|| fs::rename(from, to))
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

pub(crate) fn is_aside(path: &Path) -> bool {
    has_extension(path, REMOVED) || has_extension(path, REPLACED)
}

/// Frees a name, and deletes what had it.
fn discard(path: &Path) -> io::Result<()> {
    let aside = path.with_file_name(format!("{:016x}.{REMOVED}", SystemRng.next_u64()));
    rename(path, &aside)?;
    try_delete(&aside);
    Ok(())
}

/// What stays is deleted by the next [`recover_dir`].
fn try_delete(path: &Path) {
    fs::remove_file(path)
        .or_else(|_| fs::remove_dir_all(path))
        .ok();
}

pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path)?.is_dir() {
        true => Err(io::ErrorKind::IsADirectory.into()),
        false => discard(path),
    }
}

pub(crate) fn remove_dir(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        if !is_aside(&entry?.path()) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
    }
    fs::remove_dir(path).or_else(|_| discard(path))
}

/// Replaces `to` in two steps. If the process dies between them, [`recover_file`] undoes the first.
pub(super) fn replace(from: &Path, to: &Path) -> io::Result<()> {
    if !to.is_file() {
        return rename(from, to);
    }
    rename(to, &to.with_added_extension(REPLACED))?;
    let renamed = rename(from, to);
    renamed.and(settle(to))
}

#[cfg_attr(unix, expect(unreachable_pub, reason = "only Windows exports it"))]
pub fn recover_file(path: &Path) -> io::Result<()> {
    let old = fs::File::open(path.with_added_extension(REPLACED));
    if old.is_ok_and(|old| matches!(old.try_lock(), Err(fs::TryLockError::WouldBlock))) {
        return Err(io::Error::other("another command is replacing this file"));
    }
    settle(path)
}

/// Keeps the new file if it has arrived, and otherwise the old one.
fn settle(path: &Path) -> io::Result<()> {
    let old = path.with_added_extension(REPLACED);
    match (old.try_exists()?, path.try_exists()?) {
        (false, _) => Ok(()),
        (true, false) => rename(&old, path),
        (true, true) => discard(&old),
    }
}

pub(crate) fn recover_dir(dir: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(dir) {
        // The root of a volume has folders of the system.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
        entries => entries?,
    };
    for entry in entries.collect::<io::Result<Vec<_>>>()? {
        let path = entry.path();
        if has_extension(&path, REMOVED) {
            try_delete(&path);
        } else if has_extension(&path, REPLACED) {
            settle(&path.with_extension(""))?;
        } else if entry.file_type()?.is_dir() {
            recover_dir(&path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
