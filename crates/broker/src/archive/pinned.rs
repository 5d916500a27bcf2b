//! A checkpoint and its tables, which stay on the disk while a snapshot of the cluster copies them.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_consensus::Checkpoint;
use fanfare_store::Table;

use super::tables::Listed;
use super::{Archive, Fault, Tables};

/// The files of one checkpoint.
pub(crate) struct PinnedFiles {
    archive: Arc<Archive>,
    checkpoint: Checkpoint,
    tables: Arc<Tables>,
}

fn find(tables: &Tables, id: u64) -> Option<Arc<Table>> {
    tables.all().find(|table| table.listing().id == id).cloned()
}

impl Archive {
    /// Returns the tables that the last checkpoint lists.
    pub(crate) fn listed_tables(&self) -> Arc<Tables> {
        Arc::clone(&self.listed.lock())
    }

    /// Keeps a checkpoint and `tables` on the disk, so that a snapshot of the cluster can copy
    /// them. Returns `None` unless `tables` are exactly the tables that the checkpoint lists.
    pub(crate) fn pin_files(
        self: &Arc<Self>,
        checkpoint: Checkpoint,
        tables: Arc<Tables>,
    ) -> Option<PinnedFiles> {
        let listed = Listed::decode(checkpoint.first_block()).ok()??;
        let is_pair = tables.through == Some(listed.through)
            && tables.all().map(|table| table.listing()).eq(&listed.tables);
        is_pair.then(|| PinnedFiles {
            archive: Arc::clone(self),
            checkpoint,
            tables,
        })
    }
}

impl PinnedFiles {
    pub(crate) fn checkpoint_bytes(&self) -> u64 {
        self.checkpoint.length()
    }

    /// Returns true if the replica has replaced a pinned table, whose disk space cannot be freed
    /// while it is pinned.
    pub(crate) fn keeps_space(&self) -> bool {
        let current = self.archive.tables();
        let current: BTreeSet<u64> = current.all().map(|table| table.listing().id).collect();
        let mut pinned = self.tables.all();
        pinned.any(|table| !current.contains(&table.listing().id))
    }

    /// Reads a part of the table with the given ID, or of the checkpoint if `table` is `None`. The
    /// read is slowed down to the rate limit for snapshots of the cluster.
    pub(crate) async fn read(
        &self,
        table: Option<u64>,
        offset: u64,
        max_bytes: u64,
    ) -> Result<Bytes, Fault> {
        // Fail if the replica has stopped. A restarted replica deletes the files that its
        // checkpoint does not list, and may reuse their names for other tables.
        (self.archive.directory()).map_err(|error| Fault::Unavailable(error.to_string()))?;
        if max_bytes == 0 {
            return Ok(Bytes::new());
        }
        let unknown = || Fault::Unavailable("the checkpoint lists no such history file".to_owned());
        let table = table.map(|id| find(&self.tables, id).ok_or_else(unknown));
        let (table, checkpoint) = (table.transpose()?, self.checkpoint.clone());
        let storage = &self.archive.storage;
        let (since, max_bytes) = (storage.clock.now(), max_bytes.min(storage.snapshot_chunk()));
        let read = move || {
            let read = match table {
                Some(table) => (table.read_raw(offset, max_bytes)).map_err(|why| why.to_string()),
                None => (checkpoint.read(offset, max_bytes)).map_err(|why| why.to_string()),
            };
            read.map_err(Fault::Unavailable)
        };
        let bytes = storage.read_cold(false, read).await?;
        storage.pace_snapshot(bytes.len() as u64, since).await;
        Ok(bytes)
    }

    /// Verifies the table with this ID if the replica still uses it, so that damage is healed.
    pub(crate) async fn verify(&self, id: u64) {
        let tables = self.archive.tables();
        let Some(table) = find(&tables, id) else {
            return;
        };
        let verify = move |_: &Archive, _: &_| table.verify().map_err(|error| tables.fault(&error));
        // Ignore the result of the verification, because `Archive::write` itself records and logs
        // any damage that its closure finds.
        drop(self.archive.write(verify).await);
    }
}
