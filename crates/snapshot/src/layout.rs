//! The paths of a repository's files.

use crate::id::SnapshotId;

pub(crate) const TABLES: &str = "tables";
pub(crate) const SNAPSHOTS: &str = "snapshots";
pub(crate) const OWNER: &str = "owner.json";
pub(crate) const LOCKS: &str = "locks";
/// The end of the name that a file has in a directory until it is complete.
pub(crate) const UNFINISHED: &str = ".part";

pub(crate) fn table(shard: u32, id: u64, hash: u128) -> String {
    format!("{TABLES}/{shard}-{id:016x}-{hash:032x}")
}

/// Returns true for the path of a table. Any other file is not ours to read or delete.
pub(crate) fn is_table(path: &str) -> bool {
    let name = path
        .strip_prefix(TABLES)
        .and_then(|rest| rest.strip_prefix('/'));
    let parts: Vec<&str> = name.unwrap_or_default().split('-').collect();
    let is_number = |part: &&str| !part.is_empty() && part.chars().all(|c| c.is_ascii_hexdigit());
    parts.len() == 3 && parts.iter().all(is_number) && parts[2].len() == 32
}

pub(crate) fn snapshot(id: SnapshotId) -> String {
    format!("{SNAPSHOTS}/{id}")
}

pub(crate) fn manifest(id: SnapshotId) -> String {
    format!("{SNAPSHOTS}/{id}/manifest.json")
}

pub(crate) fn checkpoint(id: SnapshotId, shard: u32) -> String {
    format!("{SNAPSHOTS}/{id}/shard-{shard}")
}

pub(crate) fn view(id: SnapshotId) -> String {
    format!("{SNAPSHOTS}/{id}/view")
}

pub(crate) fn lock(id: SnapshotId) -> String {
    format!("{LOCKS}/{id}")
}

/// Returns true for the path of a lock, finished or not. Any other file is not ours to delete.
pub(crate) fn is_lock(path: &str) -> bool {
    let path = finished(path).unwrap_or(path);
    let name = path
        .strip_prefix(LOCKS)
        .and_then(|rest| rest.strip_prefix('/'));
    name.is_some_and(|name| name.parse::<SnapshotId>().is_ok())
}

/// Returns a path at which a file can be written while others write the same one.
pub(crate) fn unfinished(path: &str, random: u64) -> String {
    format!("{path}.{random:016x}{UNFINISHED}")
}

/// Returns the path that an unfinished file was going to have.
pub(crate) fn finished(path: &str) -> Option<&str> {
    Some(path.strip_suffix(UNFINISHED)?.rsplit_once('.')?.0)
}
