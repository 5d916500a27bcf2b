//! A repository in an S3 bucket. `object_store` signs the requests, and repeats those that fail.

mod settings;
mod transport;

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::rc::Rc;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use fanfare_client::Machine;
use fanfare_snapshot::{Entry, Store, Upload};
use futures_util::stream::{self, LocalBoxStream, StreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::path::Path;
use object_store::{MultipartId, ObjectMeta, ObjectStore as _, ObjectStoreExt as _};

use transport::Transport;

/// The size of each part of a larger file but the last. S3 allows 10,000 parts.
const PART_BYTES: usize = 8 << 20;

/// A bucket, and the prefix of a repository in it.
#[derive(Debug, PartialEq, Eq)]
pub struct Location {
    bucket: String,
    prefix: Path,
}

impl Location {
    /// Parses `BUCKET/PREFIX`, where the prefix is optional.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter);
        if bucket.is_empty() || !bucket.chars().all(is_allowed) {
            let why =
                "write s3://BUCKET/PREFIX. The address of the server belongs in AWS_ENDPOINT_URL";
            return Err(why.to_owned());
        }
        Ok(Self {
            bucket: bucket.to_owned(),
            prefix: Path::parse(prefix).map_err(|error| error.to_string())?,
        })
    }
}

/// Clones share their connections and their unfinished uploads.
#[derive(Clone)]
pub struct Bucket {
    client: AmazonS3,
    prefix: Path,
    /// The server keeps the parts of these until they are completed or aborted.
    unfinished: Rc<RefCell<Vec<(Path, MultipartId)>>>,
}

fn convert(error: object_store::Error) -> io::Error {
    if matches!(error, object_store::Error::NotFound { .. }) {
        io::Error::new(io::ErrorKind::NotFound, error)
    } else {
        io::Error::other(error)
    }
}

impl Bucket {
    /// Opens a bucket as the environment's variables say, without a request.
    pub fn open(
        location: Location,
        may_ask_instance: bool,
        machine: &Machine,
    ) -> Result<Self, String> {
        let settings = settings::read(std::env::vars_os(), may_ask_instance)?;
        Self::with(location, settings, Transport::new(machine))
    }

    fn with(
        location: Location,
        settings: AmazonS3Builder,
        transport: Transport,
    ) -> Result<Self, String> {
        let client = settings
            .with_bucket_name(location.bucket)
            .with_http_connector(transport)
            // Files are deleted one at a time, which every server supports.
            .with_disable_bulk_delete(true)
            .build();
        Ok(Self {
            client: client.map_err(|error| error.to_string())?,
            prefix: location.prefix,
            unfinished: Rc::default(),
        })
    }

    fn key(&self, path: &str) -> io::Result<Path> {
        Path::parse(format!("{}/{path}", self.prefix)).map_err(io::Error::other)
    }
}

#[async_trait(?Send)]
impl Store for Bucket {
    fn files(&self, folder: &str) -> LocalBoxStream<'_, io::Result<Entry>> {
        let key = match self.key(folder) {
            Ok(key) => key,
            Err(error) => return stream::iter([Err(error)]).boxed_local(),
        };
        let (objects, folder) = (self.client.list(Some(&key)), folder.to_owned());
        let start = format!("{key}/");
        let entry = move |object: ObjectMeta| {
            let name = object.location.as_ref().strip_prefix(&start)?;
            (!name.contains('/')).then(|| Entry {
                path: format!("{folder}/{name}"),
                length: object.size,
                modified_ms: u64::try_from(object.last_modified.timestamp_millis()).ok(),
            })
        };
        let entries = objects.filter_map(move |object| {
            std::future::ready(object.map(&entry).map_err(convert).transpose())
        });
        entries.boxed_local()
    }

    async fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        let key = self.key(folder)?;
        let listed = self.client.list_with_delimiter(Some(&key)).await;
        let folders = listed.map_err(convert)?.common_prefixes;
        Ok(folders
            .iter()
            .filter_map(Path::filename)
            .map(str::to_owned)
            .collect())
    }

    async fn length(&self, path: &str) -> io::Result<Option<u64>> {
        match self.client.head(&self.key(path)?).await {
            Ok(object) => Ok(Some(object.size)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(convert(error)),
        }
    }

    async fn read(&self, path: &str, range: Range<u64>) -> io::Result<Bytes> {
        let key = self.key(path)?;
        self.client.get_range(&key, range).await.map_err(convert)
    }

    async fn begin(&self, path: &str) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(NewObject {
            bucket: self.clone(),
            key: self.key(path)?,
            buffer: BytesMut::new(),
            multipart: None,
            parts: Vec::new(),
        }))
    }

    async fn delete(&self, path: &str) -> io::Result<()> {
        match self.client.delete(&self.key(path)?).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(convert(error)),
        }
    }

    /// A folder is only a common prefix, which ends with its last file.
    async fn delete_folder(&self, _folder: &str) {}

    async fn discard_uploads(&self) {
        for (key, id) in self.unfinished.take() {
            // What stays is for the bucket's lifecycle rule.
            drop(self.client.abort_multipart(&key, &id).await);
        }
    }
}

/// A small file takes one request. A larger one is sent a part at a time, which limits the memory.
struct NewObject {
    bucket: Bucket,
    key: Path,
    buffer: BytesMut,
    multipart: Option<MultipartId>,
    parts: Vec<PartId>,
}

impl NewObject {
    async fn send_part(&mut self, part: Bytes) -> object_store::Result<()> {
        let (client, key) = (&self.bucket.client, &self.key);
        let id = match self.multipart.clone() {
            Some(id) => id,
            None => {
                let id = client.create_multipart(key).await?;
                (self.bucket.unfinished.borrow_mut()).push((key.clone(), id.clone()));
                self.multipart = Some(id.clone());
                id
            }
        };
        let sent = client.put_part(key, &id, self.parts.len(), part.into());
        let sent = sent.await?;
        self.parts.push(sent);
        Ok(())
    }

    async fn complete(&mut self) -> object_store::Result<()> {
        let rest = self.buffer.split().freeze();
        let Some(id) = self.multipart.clone() else {
            return self
                .bucket
                .client
                .put(&self.key, rest.into())
                .await
                .map(drop);
        };
        if !rest.is_empty() {
            self.send_part(rest).await?;
        }
        let parts = std::mem::take(&mut self.parts);
        (self.bucket.client.complete_multipart(&self.key, &id, parts)).await?;
        (self.bucket.unfinished.borrow_mut()).retain(|(_, other)| *other != id);
        Ok(())
    }
}

#[async_trait(?Send)]
impl Upload for NewObject {
    async fn write(&mut self, chunk: Bytes) -> io::Result<()> {
        self.buffer.extend_from_slice(&chunk);
        while self.buffer.len() >= PART_BYTES {
            let part = self.buffer.split_to(PART_BYTES).freeze();
            self.send_part(part).await.map_err(convert)?;
        }
        Ok(())
    }

    async fn finish(self: Box<Self>) -> io::Result<()> {
        let mut object = self;
        object.complete().await.map_err(convert)
    }
}

#[cfg(test)]
mod tests;
