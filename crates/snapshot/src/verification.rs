//! Reads every file of the snapshots, to find those that a restore would refuse.
//!
//! It takes no lock, so it needs no permission to write.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt as _};
use xxhash_rust::xxh3::xxh3_128;

use crate::checkpoint::CheckpointCheck;
use crate::error::Error;
use crate::id::SnapshotId;
use crate::layout;
use crate::manifest::{Manifest, ShardCopy, StoredFile};
use crate::observer::{Done, Observer};
use crate::repository::Repository;
use crate::store::ARCHIVED;

/// The number of files that are read at once.
const CONCURRENT_FILES: usize = 2;
/// After this many failed requests, the store is at fault and not a file.
const MAX_STORE_ERRORS: u32 = 5;

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The snapshots that were read, including those with bad files.
    pub snapshots: Vec<SnapshotId>,
    /// Of these, those that lack shards.
    pub partial: Vec<SnapshotId>,
    /// The bytes that were read. A shared table is read once.
    pub bytes: u64,
    /// Sorted by path.
    pub bad: Vec<BadFile>,
}

/// A file that is damaged, missing or unreadable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadFile {
    pub path: String,
    pub why: String,
    /// The snapshots that need it.
    pub snapshots: Vec<SnapshotId>,
}

impl BadFile {
    /// Returns true for a table, which a full snapshot replaces if a replica still has it.
    #[must_use]
    pub fn is_table(&self) -> bool {
        layout::is_table(&self.path)
    }
}

/// Verifies the snapshot `only`, or else all. It fails if there is none, but not for bad files.
pub async fn verify(
    repository: &Repository,
    only: Option<SnapshotId>,
    observer: &dyn Observer,
) -> Result<Verified, Error> {
    let mut ids = repository.ids().await?;
    ids.retain(|id| only.is_none_or(|only| only == *id));
    let reader = Reader {
        repository,
        observer,
        done: Cell::new(Done {
            total: ids.len() as u64,
            ..Done::default()
        }),
    };
    let mut findings = Findings::default();
    for id in ids {
        Box::pin(findings.add_snapshot(&reader, id)).await?;
        reader.advance(1, 0);
    }
    if findings.snapshots.is_empty() {
        return Err(only.map_or(Error::NoSnapshot, Error::UnknownSnapshot));
    }
    Ok(Verified {
        snapshots: findings.snapshots,
        partial: findings.partial,
        bytes: reader.done.get().bytes,
        bad: findings.bad.into_values().collect(),
    })
}

/// Returns true if a shard has a file that is damaged, missing or archived.
pub(crate) async fn has_bad_file(repository: &Repository, copy: &ShardCopy) -> Result<bool, Error> {
    let reader = Reader {
        repository,
        observer: &(),
        done: Cell::default(),
    };
    let read = async {
        reader.checkpoint(copy).await?;
        for table in &copy.tables {
            reader.table(table).await?;
        }
        Ok(())
    };
    match read.await {
        Ok(()) => Ok(false),
        Err(Error::BadFile { .. }) => Ok(true),
        Err(Error::Store { error, .. }) if error.kind() == ARCHIVED => Ok(true),
        Err(error) => Err(error),
    }
}

/// What is known about the files so far.
#[derive(Default)]
struct Findings {
    snapshots: Vec<SnapshotId>,
    partial: Vec<SnapshotId>,
    /// The keys of the tables that have been read.
    read: BTreeSet<u128>,
    bad: BTreeMap<String, BadFile>,
    store_errors: u32,
}

/// Returns a short form of all that a manifest says about a file.
fn key(file: &StoredFile) -> u128 {
    xxh3_128(format!("{} {} {}", file.path, file.length, file.hash).as_bytes())
}

impl Findings {
    async fn add_snapshot(&mut self, reader: &Reader<'_>, id: SnapshotId) -> Result<(), Error> {
        let (repository, manifest_path) = (reader.repository, layout::manifest(id));
        let (mut bad_paths, mut is_partial) = (Vec::new(), false);
        match repository.manifest(id).await {
            Ok(None) => return Ok(()),
            Ok(Some(manifest)) => {
                self.read_files(reader, &manifest).await?;
                is_partial = manifest.is_partial();
                let paths = manifest.files().map(|file| &file.path);
                bad_paths.extend(paths.filter(|path| self.bad.contains_key(*path)).cloned());
            }
            Err(error) => {
                self.record(Err(error))?;
                bad_paths.push(manifest_path.clone());
            }
        }
        // A prune that runs meanwhile deletes the manifest before the files.
        if !bad_paths.is_empty() && matches!(repository.length(&manifest_path).await, Ok(None)) {
            self.bad.retain(|_, file| !file.snapshots.is_empty());
            self.read.clear();
            return Ok(());
        }
        for path in bad_paths {
            self.bad
                .entry(path)
                .and_modify(|file| file.snapshots.push(id));
        }
        self.snapshots.push(id);
        self.partial.extend(is_partial.then_some(id));
        Ok(())
    }

    async fn read_files(&mut self, reader: &Reader<'_>, manifest: &Manifest) -> Result<(), Error> {
        self.record(reader.repository.view(manifest).await.map(drop))?;
        reader.advance(0, manifest.view.length);
        for copy in &manifest.shards {
            self.record(reader.checkpoint(copy).await)?;
            let unread = copy.tables.iter().filter(|one| self.read.insert(key(one)));
            let unread: Vec<&StoredFile> = unread.collect();
            let reads = stream::iter(unread).map(|table| reader.table(table));
            let mut reads = reads.buffer_unordered(CONCURRENT_FILES);
            while let Some(result) = reads.next().await {
                self.record(result)?;
            }
        }
        Ok(())
    }

    /// Records the result of reading a file. Fails if reading more is of no use.
    fn record(&mut self, result: Result<(), Error>) -> Result<(), Error> {
        let (path, why) = match result {
            Err(Error::BadFile { path, why }) => (path, why),
            Err(Error::Store { path, error, .. }) if self.store_errors + 1 < MAX_STORE_ERRORS => {
                self.store_errors += 1;
                (path, format!("it cannot be read: {error}"))
            }
            other => return other,
        };
        self.bad.entry(path.clone()).or_insert(BadFile {
            path,
            why,
            snapshots: Vec::new(),
        });
        Ok(())
    }
}

/// Reads single files, and reports the progress.
struct Reader<'a> {
    repository: &'a Repository,
    observer: &'a dyn Observer,
    done: Cell<Done>,
}

impl Reader<'_> {
    fn advance(&self, snapshots: u64, bytes: u64) {
        let mut done = self.done.get();
        (done.count, done.bytes) = (done.count + snapshots, done.bytes + bytes);
        self.done.set(done);
        self.observer.progress(done);
    }

    async fn table(&self, file: &StoredFile) -> Result<(), Error> {
        let mut reader = self.repository.read(file).await?;
        while let Some(chunk) = reader.next_chunk().await? {
            self.advance(0, chunk.len() as u64);
        }
        Ok(())
    }

    async fn checkpoint(&self, copy: &ShardCopy) -> Result<(), Error> {
        let bad = |why: String| Error::bad_file(&copy.checkpoint.path, why);
        let mut reader = self.repository.read(&copy.checkpoint).await?;
        let mut check = Box::<CheckpointCheck>::default();
        while let Some(chunk) = reader.next_chunk().await? {
            check.push(&chunk).map_err(bad)?;
            self.advance(0, chunk.len() as u64);
        }
        check.finish_as(copy).map(drop).map_err(bad)
    }
}
