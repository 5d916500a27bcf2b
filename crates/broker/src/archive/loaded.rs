//! Verifies the tables that were uploaded to restore a snapshot of the cluster, and gives them the
//! file names that their checkpoint lists.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fanfare_host::Disk;
use fanfare_store::Table;

use super::tables::Listed;
use super::{Damage, Fault};

/// Returns the temporary path for an uploaded table with the given ID, or for the checkpoint if
/// `table` is `None`. The replica's first raft snapshot deletes any remaining `.new` files.
pub(crate) fn upload_path(dir: &Path, table: Option<u64>) -> PathBuf {
    match table {
        Some(id) => dir.join(format!("table-{id:016x}.new")),
        None => dir.join("checkpoint.new"),
    }
}

/// Renames and verifies the uploaded tables that a checkpoint's `first_block` lists. Returns the
/// damage of each table that is corrupt or missing. This blocks.
pub(crate) fn adopt_tables(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    first_block: &Bytes,
) -> io::Result<Vec<Damage>> {
    let listed = Listed::decode(first_block)?;
    let listed = listed.ok_or_else(|| io::Error::other("the checkpoint lists no history files"))?;
    let listings = listed.tables.iter().cloned();
    let tables = listings.map(|listing| Table::inspect(Arc::clone(disk), dir, listing));
    let (tables, mut found) = (listed.with(tables.collect()), Vec::new());
    for table in tables.all() {
        match disk.rename(&upload_path(dir, Some(table.listing().id)), table.path()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let verified = table.verify();
        // `reopen` closes the table's file until the next read. A shard can have more tables than a
        // process may keep open.
        table.reopen();
        match verified.map_err(|error| tables.fault(&error)) {
            Ok(()) => {}
            Err(Fault::Damaged(damage)) => found.push(damage),
            Err(fault) => return Err(fault.into()),
        }
    }
    Ok(found)
}
