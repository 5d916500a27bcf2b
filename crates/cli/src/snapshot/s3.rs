//! A repository in an S3 bucket. `object_store` signs the requests, and repeats those that fail.

mod refusals;
mod settings;
mod transport;

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use fanfare_client::Machine;
use fanfare_snapshot::{Entry, Store, Upload};
use futures_util::stream::{self, LocalBoxStream, StreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::path::Path;
use object_store::{
    BackoffConfig, MultipartId, ObjectMeta, ObjectStore as _, ObjectStoreExt as _, RetryConfig,
};

use refusals::{convert, wants_checksum};
use transport::Transport;

/// The size of each part of a larger file but the last. S3 allows 10,000 parts.
const PART_BYTES: usize = 8 << 20;
/// How long a job repeats a request. Its lock and the request's signature last longer than that.
const MAX_OUTAGE: Duration = Duration::from_secs(300);
/// The longest pause between two attempts, and so the delay after the end of an outage.
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// A bucket, and the prefix of a repository in it.
#[derive(Debug, PartialEq, Eq)]
pub struct Location {
    bucket: String,
    prefix: Path,
}

impl Location {
    pub fn url(&self) -> String {
        format!("s3://{}/{}", self.bucket, self.prefix)
    }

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
    /// Object Lock requires checksums, which some other servers refuse. So uploads use this client once
    /// the server has asked for one. A command's first upload is always a small file.
    with_checksums: AmazonS3,
    needs_checksums: Rc<Cell<bool>>,
    prefix: Path,
    /// The server keeps the parts of these until they are completed or aborted.
    unfinished: Rc<RefCell<Vec<(Path, MultipartId)>>>,
}

fn retry_config() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            max_backoff: MAX_BACKOFF,
            ..BackoffConfig::default()
        },
        max_retries: u16::MAX.into(),
        retry_timeout: MAX_OUTAGE,
    }
}

impl Bucket {
    /// Opens a bucket as the environment's variables say, without a request.
    pub fn open(
        location: Location,
        may_ask_instance: bool,
        is_patient: bool,
        machine: &Machine,
    ) -> Result<Self, String> {
        let mut settings = settings::read(std::env::vars_os(), may_ask_instance)?;
        if is_patient {
            settings = settings.with_retry(retry_config());
        }
        Self::with(location, settings, Transport::new(machine))
    }

    fn with(
        location: Location,
        settings: AmazonS3Builder,
        transport: Transport,
    ) -> Result<Self, String> {
        let settings = settings
            .with_bucket_name(location.bucket)
            .with_http_connector(transport)
            // Files are deleted one at a time, which every server supports.
            .with_disable_bulk_delete(true);
        let client = settings.clone().build();
        let with_checksums = settings.with_checksum_algorithm(Checksum::SHA256).build();
        Ok(Self {
            client: client.map_err(|error| error.to_string())?,
            with_checksums: with_checksums.map_err(|error| error.to_string())?,
            needs_checksums: Rc::default(),
            prefix: location.prefix,
            unfinished: Rc::default(),
        })
    }

    fn uploader(&self) -> &AmazonS3 {
        if self.needs_checksums.get() {
            &self.with_checksums
        } else {
            &self.client
        }
    }

    async fn put(&self, key: &Path, contents: Bytes) -> object_store::Result<()> {
        let mut sent = self.uploader().put(key, contents.clone().into()).await;
        if sent.as_ref().is_err_and(wants_checksum) {
            self.needs_checksums.set(true);
            sent = self.uploader().put(key, contents.into()).await;
        }
        sent.map(drop)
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
        let (client, key) = (self.bucket.uploader(), &self.key);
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
            return self.bucket.put(&self.key, rest).await;
        };
        if !rest.is_empty() {
            self.send_part(rest).await?;
        }
        let parts = std::mem::take(&mut self.parts);
        (self
            .bucket
            .uploader()
            .complete_multipart(&self.key, &id, parts))
        .await?;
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
