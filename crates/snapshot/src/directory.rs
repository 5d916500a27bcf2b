//! A store in a directory. A file is written under another name, synced, and then renamed.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use fanfare_host::{Disk, File, Open, Rng, run_blocking};
use futures_util::future::TryFutureExt as _;
use futures_util::stream::{self, LocalBoxStream, StreamExt as _, TryStreamExt as _};

use crate::layout;
use crate::store::{Entry, Store, Upload};

/// The bytes between syncs. One large sync would delay the log of a node on the same disk.
const SYNC_EVERY: u64 = 16 << 20;

/// A directory, which is created with its first file. Clones share their unfinished uploads.
#[derive(Clone)]
pub struct Directory {
    disk: Arc<dyn Disk>,
    rng: Arc<dyn Rng>,
    root: PathBuf,
    unfinished: Rc<RefCell<BTreeSet<String>>>,
}

/// Turns the error for a path that does not exist into `None`.
fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match result {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Creates a file, and durably the directories that it lacks. This blocks.
fn create(disk: &dyn Disk, path: &Path) -> io::Result<Box<dyn File>> {
    if let Some(file) = if_exists(disk.open(path, Open::Create))? {
        return Ok(file);
    }
    let is_missing = |dir: &&Path| matches!(if_exists(disk.list(dir)), Ok(None));
    let missing: Vec<&Path> = parent(path).ancestors().take_while(is_missing).collect();
    disk.create_dir_all(parent(path))?;
    for dir in missing {
        disk.sync_dir(parent(dir))?;
    }
    disk.open(path, Open::Create)
}

impl Directory {
    /// Returns the store at `root`, which must be an absolute path.
    pub fn new(disk: Arc<dyn Disk>, rng: Arc<dyn Rng>, root: PathBuf) -> Self {
        Self {
            disk,
            rng,
            root,
            unfinished: Rc::default(),
        }
    }

    /// Runs blocking work on a path of the store.
    async fn at<T: Send + 'static>(
        &self,
        path: &str,
        work: impl FnOnce(&dyn Disk, &Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (disk, path) = (Arc::clone(&self.disk), self.root.join(path));
        let done = run_blocking(&*self.disk, move || work(&*disk, &path)).await;
        done.map_err(io::Error::other)?
    }

    async fn names(&self, folder: &str) -> io::Result<Vec<String>> {
        self.at(folder, |disk, dir| {
            let paths = if_exists(disk.list(dir))?.unwrap_or_default();
            let name = |path: PathBuf| Some(path.file_name()?.to_str()?.to_owned());
            Ok(paths.into_iter().filter_map(name).collect())
        })
        .await
    }

    async fn entry(&self, path: String) -> io::Result<Option<Entry>> {
        let found = self.at(&path, |disk, path| {
            let Some(file) = if_exists(disk.open(path, Open::Read))? else {
                return Ok(None);
            };
            Ok(Some((file.len()?, file.modified_ms())))
        });
        let found = found.await?;
        Ok(found.map(|(length, modified_ms)| Entry {
            path,
            length,
            modified_ms,
        }))
    }
}

#[async_trait(?Send)]
impl Store for Directory {
    fn files(&self, folder: &str) -> LocalBoxStream<'_, io::Result<Entry>> {
        let folder = folder.to_owned();
        let paths = async move {
            let names = self.names(&folder).await?.into_iter();
            let paths = names.map(move |name| io::Result::Ok(format!("{folder}/{name}")));
            io::Result::Ok(stream::iter(paths))
        };
        let paths = paths.try_flatten_stream();
        paths
            .try_filter_map(move |path| self.entry(path))
            .boxed_local()
    }

    async fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        self.names(folder).await
    }

    async fn length(&self, path: &str) -> io::Result<Option<u64>> {
        Ok(self.entry(path.to_owned()).await?.map(|entry| entry.length))
    }

    async fn read(&self, path: &str, range: Range<u64>) -> io::Result<Bytes> {
        // This thread frees the buffer. The allocator would keep it for a blocking thread that had
        // allocated it, and each of those threads would hold some.
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.at(path, move |disk, path| {
            let file = disk.open(path, Open::Read)?;
            file.read_exact_at(&mut bytes, range.start)?;
            Ok(Bytes::from(bytes))
        })
        .await
    }

    async fn begin(&self, path: &str) -> io::Result<Box<dyn Upload>> {
        let temporary = layout::unfinished(path, self.rng.next_u64());
        self.unfinished.borrow_mut().insert(temporary.clone());
        let file = self.at(&temporary, create).await?;
        Ok(Box::new(NewFile {
            directory: self.clone(),
            file: Arc::from(file),
            target: self.root.join(path),
            temporary,
            length: 0,
        }))
    }

    async fn delete(&self, path: &str) -> io::Result<()> {
        self.at(path, |disk, path| match if_exists(disk.remove(path))? {
            Some(()) => disk.sync_dir(parent(path)),
            None => Ok(()),
        })
        .await
    }

    async fn delete_folder(&self, folder: &str) {
        drop(self.at(folder, |disk, dir| disk.remove_dir(dir)).await);
    }

    async fn discard_uploads(&self) {
        for path in self.unfinished.take() {
            // What stays is deleted by the next prune.
            drop(self.delete(&path).await);
        }
    }
}

struct NewFile {
    directory: Directory,
    file: Arc<dyn File>,
    temporary: String,
    target: PathBuf,
    length: u64,
}

#[async_trait(?Send)]
impl Upload for NewFile {
    async fn write(&mut self, chunk: Bytes) -> io::Result<()> {
        let (file, offset) = (Arc::clone(&self.file), self.length);
        self.length += chunk.len() as u64;
        let is_sync_due = self.length / SYNC_EVERY > offset / SYNC_EVERY;
        let written = self.directory.at(&self.temporary, move |_, _| {
            file.write_all_at(&chunk, offset)?;
            if is_sync_due { file.sync() } else { Ok(()) }
        });
        written.await
    }

    async fn finish(self: Box<Self>) -> io::Result<()> {
        let (file, target) = (Arc::clone(&self.file), self.target.clone());
        let renamed = self.directory.at(&self.temporary, move |disk, temporary| {
            file.sync()?;
            disk.rename(temporary, &target)?;
            disk.sync_dir(parent(&target))
        });
        renamed.await?;
        (self.directory.unfinished.borrow_mut()).remove(&self.temporary);
        Ok(())
    }
}
