//! Quarantines corrupt segments. The original file moves to a separate directory, and is replaced
//! by a copy in which filler records cover the corrupt ranges.

use std::io;
use std::path::{Path, PathBuf};

use fanfare_host::{Disk, create_replacing};

use super::corrupt_range::CorruptRange;
use super::record::{HEAD, Record};
use super::segment::{self, BODY};
use crate::disk::create_dir;

const CLEAN: &str = "clean";

/// Quarantines every segment named in `bad` to the directory `to`, and returns the new paths. This
/// blocks.
///
/// Each range must be in a segment that can be opened, and be at least as long as a record header.
/// After a crash, either the log is unchanged or [`finish`] completes the operation.
pub(crate) fn set_aside(
    disk: &dyn Disk,
    dir: &Path,
    to: &Path,
    bad: &[CorruptRange],
) -> io::Result<Vec<PathBuf>> {
    let mut numbers: Vec<u64> = bad.iter().map(|stretch| stretch.segment).collect();
    numbers.dedup();
    let mut moved = Vec::new();
    for number in numbers {
        let path = segment::path(dir, number);
        let stretches = bad.iter().filter(|stretch| stretch.segment == number);
        let clean = copy(disk, &path, number, stretches)?;
        create_dir(disk, to)?;
        let aside = free_name(disk, to, &path)?;
        disk.rename(&path, &aside)?;
        disk.sync_dir(to)?;
        disk.sync_dir(dir)?;
        disk.rename(&clean, &path)?;
        disk.sync_dir(dir)?;
        moved.push(aside);
    }
    Ok(moved)
}

/// Durably writes a copy of a segment in which filler records cover the corrupt ranges. Returns the
/// copy's path, which is in the segment's directory.
fn copy<'a>(
    disk: &dyn Disk,
    path: &Path,
    number: u64,
    stretches: impl Iterator<Item = &'a CorruptRange>,
) -> io::Result<PathBuf> {
    let unreadable = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let whole = segment::read(disk, path, number)
        .map_err(io::Error::other)?
        .map_err(unreadable)?;
    let mut bytes = whole.bytes;
    for stretch in stretches.filter(|stretch| stretch.from >= BODY) {
        let place = |at: u64| usize::try_from(at).unwrap_or(usize::MAX);
        let (from, to) = (place(stretch.from), place(stretch.to));
        let Some(room) = bytes.get_mut(from..to).filter(|room| room.len() >= HEAD) else {
            return Err(unreadable("a damaged part is too short".to_owned()));
        };
        let mut filler = Vec::with_capacity(room.len());
        Record::filler(room.len()).encode(0, whole.salt, &mut filler);
        room.copy_from_slice(&filler);
    }
    let clean = path.with_extension(format!("wal.{CLEAN}"));
    let file = create_replacing(disk, &clean)?;
    file.write_all_at(&bytes, 0)?;
    file.sync()?;
    if let Some(dir) = path.parent() {
        disk.sync_dir(dir)?;
    }
    Ok(clean)
}

/// Completes or rolls back the replacement of a corrupt segment by its cleaned copy, if a crash
/// interrupted it.
pub(super) fn finish(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let paths = disk.list(dir)?;
    for clean in &paths {
        let end = clean.extension().and_then(|end| end.to_str());
        if end != Some(CLEAN) {
            continue;
        }
        let path = clean.with_extension("");
        // If the original segment is still in place, delete the cleaned copy, which may be
        // incomplete.
        if paths.contains(&path) {
            disk.remove(clean)?;
        } else {
            disk.rename(clean, &path)?;
        }
        disk.sync_dir(dir)?;
    }
    Ok(())
}

/// Returns an unused path in `dir` for the file name of `path`, so that no quarantined file is
/// overwritten.
pub(crate) fn free_name(disk: &dyn Disk, dir: &Path, path: &Path) -> io::Result<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let taken = disk.list(dir)?;
    let names = (0_u64..).map(|nth| match nth {
        0 => dir.join(&*name),
        nth => dir.join(format!("{name}.{nth}")),
    });
    let mut free = names.filter(|name| !taken.contains(name));
    free.next()
        .ok_or_else(|| io::ErrorKind::AlreadyExists.into())
}
