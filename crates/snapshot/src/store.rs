//! The storage below a repository: a directory, or a bucket.

use std::io;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::LocalBoxStream;

/// The kind of error for a file that exists, but is in a storage class that cannot be read.
pub const ARCHIVED: io::ErrorKind = io::ErrorKind::Unsupported;

/// Files that are written once, as a whole. Their paths are relative, with `/` between the names.
///
/// A completed write or deletion is durable, and every later request of any process sees it.
#[async_trait(?Send)]
pub trait Store {
    /// Lists the files directly in a folder, in any order. A folder that does not exist has none.
    fn files(&self, folder: &str) -> LocalBoxStream<'_, io::Result<Entry>>;

    /// Lists the names of the folders in a folder. It may add those of files.
    async fn folders(&self, folder: &str) -> io::Result<Vec<String>>;

    /// Returns the length of a file, or `None` if it does not exist.
    async fn length(&self, path: &str) -> io::Result<Option<u64>>;

    /// Reads a part of a file. The range is not empty, and ends within the file.
    async fn read(&self, path: &str, range: Range<u64>) -> io::Result<Bytes>;

    /// Starts a file. A file that has its path stays as it is until the upload is finished.
    async fn begin(&self, path: &str) -> io::Result<Box<dyn Upload>>;

    /// Deletes a file, and succeeds if it does not exist.
    async fn delete(&self, path: &str) -> io::Result<()>;

    /// Tries to delete a folder that has no files any more.
    async fn delete_folder(&self, folder: &str);

    /// Tries to free the space of the uploads that were begun here and not finished.
    async fn discard_uploads(&self);
}

/// A file that is being written.
#[async_trait(?Send)]
pub trait Upload {
    async fn write(&mut self, chunk: Bytes) -> io::Result<()>;

    /// Makes the file visible, atomically.
    async fn finish(self: Box<Self>) -> io::Result<()>;
}

/// A file in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub path: String,
    pub length: u64,
    /// The Unix time of its last write by the store's own clock, if it has one.
    pub modified_ms: Option<u64>,
}
