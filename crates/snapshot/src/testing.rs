//! A repository in memory, with snapshots whose files have one byte each.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_host::simulated::{InlineDisk, PausedClock};
use fanfare_host::{Clock, Disk, Faults, FaultyDisk, MemDisk, Rng, SeededRng};
use futures_util::TryStreamExt as _;

use crate::manifest::{Hex, Manifest, ShardCopy, StoredFile};
use crate::{Directory, Entry, Repository, SnapshotId, layout};

const CONTENTS: &[u8] = b"x";

pub(crate) fn id(started_ms: u64) -> SnapshotId {
    format!("{started_ms:013}-00000000").parse().unwrap()
}

/// Returns the path of a table.
pub(crate) fn table(number: u64) -> String {
    layout::table(0, number, 0)
}

/// Returns a snapshot of one shard.
pub(crate) fn manifest(id: SnapshotId, tables: &[u64]) -> Manifest {
    let file = |path: String| StoredFile::of(path, CONTENTS);
    let copy = ShardCopy {
        shard: 0,
        replica: 4,
        entry: 9,
        digest: Hex(2),
        checkpoint: file(layout::checkpoint(id, 0)),
        tables: tables.iter().map(|number| file(table(*number))).collect(),
    };
    Manifest {
        format: Manifest::FORMAT,
        id,
        started_ms: id.started_ms(),
        lineage: Hex(1),
        level: 11,
        cluster: None,
        missing: Vec::new(),
        shards: vec![copy],
        view: file(layout::view(id)),
    }
}

/// What the commands on one repository share.
pub(crate) struct World {
    pub(crate) faults: Faults,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    rng: Arc<dyn Rng>,
}

impl World {
    pub(crate) fn new() -> Self {
        let faults = Faults::default();
        let disk = Arc::new(InlineDisk::new(MemDisk::new(), Duration::from_millis(1)));
        Self {
            disk: Arc::new(FaultyDisk::new(disk, faults.clone())),
            faults,
            clock: Arc::new(PausedClock::starting_at(1_000_000)),
            rng: Arc::new(SeededRng::new(1)),
        }
    }

    /// Opens the repository as another process would.
    pub(crate) fn repository(&self) -> Repository {
        let (disk, rng) = (Arc::clone(&self.disk), Arc::clone(&self.rng));
        let store = Directory::new(disk, Arc::clone(&rng), PathBuf::from("/backups"));
        Repository::new(Box::new(store), Arc::clone(&self.clock), rng)
    }

    pub(crate) async fn add_snapshot(&self, id: SnapshotId, tables: &[u64]) {
        self.add(&manifest(id, tables)).await;
    }

    pub(crate) async fn add(&self, manifest: &Manifest) {
        let (repository, id) = (self.repository(), manifest.id);
        for file in manifest.files() {
            let written = repository.write(&file.path, Bytes::from_static(CONTENTS));
            written.await.unwrap();
        }
        let (path, bytes) = (layout::manifest(id), manifest.encode().unwrap());
        repository.write(&path, bytes.into()).await.unwrap();
    }

    /// Returns the sorted paths of the files in a folder.
    pub(crate) async fn paths(&self, folder: &str) -> Vec<String> {
        let repository = self.repository();
        let files: Vec<Entry> = repository.store.files(folder).try_collect().await.unwrap();
        files.into_iter().map(|file| file.path).collect()
    }
}
