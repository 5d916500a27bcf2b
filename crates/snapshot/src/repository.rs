//! Reads and writes the files of a repository. Whatever it returns of a snapshot is verified.

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::view::View;
use fanfare_host::{Clock, Rng, within};
use fanfare_rpc::convert::stored::decode_view;
use futures_util::stream::{self, TryStreamExt as _};
use xxhash_rust::xxh3::Xxh3;

use crate::error::Error;
use crate::id::SnapshotId;
use crate::layout;
use crate::manifest::{Cluster, Hex, Manifest, StoredFile};
use crate::observer::Observer;
use crate::store::{ARCHIVED, Store};

/// The bytes that one request reads.
const CHUNK: u64 = 4 << 20;
/// The number of small requests that run at once, which hides the latency of a remote store.
pub(crate) const CONCURRENT_REQUESTS: usize = 16;
/// The time for each step of cleaning up, so that a store that is down does not delay the error.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The snapshots of one lineage of clusters. It runs one operation that needs a lock at a time.
pub struct Repository {
    pub(crate) store: Box<dyn Store>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    /// The name by which a cluster remembers it.
    pub(crate) location: Option<String>,
    /// The lock that this process may have written.
    pub(crate) lock: Cell<Option<SnapshotId>>,
}

impl Repository {
    pub fn new(store: Box<dyn Store>, clock: Arc<dyn Clock>, rng: Arc<dyn Rng>) -> Self {
        Self {
            store,
            clock,
            rng,
            location: None,
            lock: Cell::new(None),
        }
    }

    /// Sets the absolute path or the URL, by which a cluster remembers the repository.
    #[must_use]
    pub fn at(self, location: String) -> Self {
        Self {
            location: Some(location),
            ..self
        }
    }

    /// Returns the IDs that have a folder, the oldest first. Only those with a manifest are snapshots.
    pub async fn ids(&self) -> Result<Vec<SnapshotId>, Error> {
        let names = self.store.folders(layout::SNAPSHOTS).await;
        let names = names.map_err(Error::of_store("list", layout::SNAPSHOTS))?;
        let mut ids: Vec<SnapshotId> = names.iter().filter_map(|name| name.parse().ok()).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Returns a snapshot, or `None` if it was never finished or has been pruned.
    pub async fn manifest(&self, id: SnapshotId) -> Result<Option<Manifest>, Error> {
        let path = layout::manifest(id);
        let Some(length) = self.length(&path).await? else {
            return Ok(None);
        };
        if length > Manifest::MAX_BYTES {
            return Err(Error::bad_file(&path, "it is too long"));
        }
        let Some(bytes) = self.read_small(&path, length).await? else {
            return Ok(None);
        };
        let manifest = Manifest::decode(&bytes, id);
        manifest
            .map(Some)
            .map_err(|why| Error::bad_file(&path, why))
    }

    /// Opens a file of a snapshot.
    pub async fn read<'a>(&'a self, file: &'a StoredFile) -> Result<FileReader<'a>, Error> {
        let found = self.length(&file.path).await?;
        let found = found.ok_or_else(|| Error::bad_file(&file.path, "it is missing"))?;
        Ok(FileReader {
            store: &*self.store,
            file,
            found,
            offset: 0,
            hash: Box::default(),
        })
    }

    /// Reads the metadata of a snapshot.
    pub async fn view(&self, manifest: &Manifest) -> Result<View, Error> {
        let (mut reader, mut bytes) = (self.read(&manifest.view).await?, Vec::new());
        while let Some(chunk) = reader.next_chunk().await? {
            bytes.extend_from_slice(&chunk);
        }
        let bad = |why: String| Error::bad_file(&manifest.view.path, why);
        let view = decode_view(&Bytes::from(bytes));
        let view = view.map_err(|error| bad(format!("it cannot be decoded: {error}")))?;
        if view.shards.len() != manifest.shard_count() as usize {
            return Err(bad("it has other shards than the manifest".to_owned()));
        }
        Ok(view)
    }

    /// Returns the cluster that a snapshot was taken of, unless damage hides that.
    pub async fn cluster_of(&self, manifest: &Manifest) -> Result<Option<Cluster>, Error> {
        if manifest.cluster.is_some() {
            return Ok(manifest.cluster.clone());
        }
        match self.view(manifest).await {
            Ok(view) => Ok(Some(Cluster::of(&view, None))),
            Err(Error::BadFile { .. }) => Ok(None),
            Err(Error::Store { error, .. }) if error.kind() == ARCHIVED => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Fails unless every file of a snapshot has its length, and a last byte that can be read.
    pub async fn probe_all(&self, manifest: &Manifest) -> Result<(), Error> {
        let files = stream::iter(manifest.files().map(Ok::<_, Error>));
        files
            .try_for_each_concurrent(CONCURRENT_REQUESTS, |file| self.probe(file))
            .await
    }

    /// A store also reports the length of a file that is archived, or whose encryption key is gone.
    pub(crate) async fn probe(&self, file: &StoredFile) -> Result<(), Error> {
        if let Some(why) = file.length_problem(self.length(&file.path).await?) {
            return Err(Error::bad_file(&file.path, why));
        }
        let Some(last) = file.length.checked_sub(1) else {
            return Ok(());
        };
        let read = self.store.read(&file.path, last..file.length).await;
        read.map(drop).map_err(Error::of_store("read", &file.path))
    }

    /// Discards the unfinished uploads and removes the lock of this process. An operation does this
    /// when it ends, so call it only after cancelling one.
    pub async fn close(&self, observer: &dyn Observer) {
        let clock = &*self.clock;
        within(clock, CLOSE_TIMEOUT, self.store.discard_uploads()).await;
        let Some(path) = self.lock.take().map(layout::lock) else {
            return;
        };
        let deleted = within(clock, CLOSE_TIMEOUT, self.store.delete(&path)).await;
        if !matches!(deleted, Some(Ok(()))) {
            observer.note(&format!("if {path} is left, it expires in ten minutes"));
        }
    }

    pub(crate) async fn length(&self, path: &str) -> Result<Option<u64>, Error> {
        let length = self.store.length(path).await;
        length.map_err(Error::of_store("read", path))
    }

    /// Reads the first `length` bytes of a file. Returns `None` if it has been deleted.
    pub(crate) async fn read_small(
        &self,
        path: &str,
        length: u64,
    ) -> Result<Option<Vec<u8>>, Error> {
        let mut bytes = Vec::with_capacity(length as usize);
        for start in (0..length).step_by(CHUNK as usize) {
            match self
                .store
                .read(path, start..length.min(start + CHUNK))
                .await
            {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                chunk => bytes.extend_from_slice(&chunk.map_err(Error::of_store("read", path))?),
            }
        }
        Ok(Some(bytes))
    }

    /// Writes a whole file.
    pub(crate) async fn write(&self, path: &str, contents: Bytes) -> Result<(), Error> {
        let written = async {
            let mut upload = self.store.begin(path).await?;
            for chunk in contents.chunks(CHUNK as usize) {
                upload.write(contents.slice_ref(chunk)).await?;
            }
            upload.finish().await
        };
        written.await.map_err(Error::of_store("write", path))
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<(), Error> {
        let deleted = self.store.delete(path).await;
        deleted.map_err(Error::of_store("delete", path))
    }
}

/// Reads a file of a snapshot in chunks. They may be damaged until the reader has returned `None`.
pub struct FileReader<'a> {
    store: &'a dyn Store,
    file: &'a StoredFile,
    /// The length that the file has in the store.
    found: u64,
    offset: u64,
    hash: Box<Xxh3>,
}

impl FileReader<'_> {
    /// Returns the next chunk. After the last one, it fails if the length or the hash is wrong.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let (file, start) = (self.file, self.offset);
        let end = self.found.min(file.length).min(start + CHUNK);
        if start < end {
            let chunk = self.store.read(&file.path, start..end).await;
            let chunk = chunk.map_err(Error::of_store("read", &file.path))?;
            self.hash.update(&chunk);
            self.offset = end;
            return Ok(Some(chunk));
        }
        if let Some(why) = file.length_problem(Some(self.found)) {
            return Err(Error::bad_file(&file.path, why));
        }
        if Hex(self.hash.digest128()) != file.hash {
            return Err(Error::bad_file(&file.path, "its hash is wrong"));
        }
        Ok(None)
    }
}
