//! Files that a state machine keeps next to its snapshot.
//!
//! The snapshot is then a checkpoint, and its first block lists the files. Only that block differs
//! between replicas. A replica that receives a checkpoint fetches what it lacks from the sender, and
//! replaces the block with a list of its own files.

use std::any::Any;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::{Call, Kind, Route, Transport, TransportError};

/// Durably writes a state's files, and then calls its argument with the block that lists them, to
/// write the checkpoint. It blocks.
pub type Flush = Box<dyn FnOnce(&mut dyn FnMut(Bytes) -> io::Result<()>) -> io::Result<()> + Send>;

/// The files of one replica.
pub trait StateFiles: Send + Sync + 'static {
    /// Opens the files in the replica's directory, before its snapshot is restored. This blocks.
    fn open(&self, dir: &Path, first_block: Option<&Bytes>) -> io::Result<()>;

    /// Copies the files to the empty directory of a new replica, and continues there. This blocks.
    fn copy_to(&self, dir: &Path) -> io::Result<()>;

    /// Returns a guard that keeps the files of the latest checkpoint while it is being sent.
    fn pin(&self) -> Arc<dyn Any + Send + Sync>;

    /// Durably fetches what a received snapshot needs. Returns the block that replaces its first
    /// one, or `None` to keep that.
    fn fetch(
        self: Arc<Self>,
        first_block: Bytes,
        sender: OtherReplica,
    ) -> BoxFuture<'static, Result<Option<Bytes>, String>>;

    /// Responds to [`OtherReplica::fetch`].
    fn serve(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>>;

    /// Completes once nothing writes to the directory any more.
    fn close(self: Arc<Self>) -> BoxFuture<'static, ()>;
}

/// Another replica of the group, as a source of data.
#[derive(Clone)]
pub struct OtherReplica {
    wire: Arc<dyn Transport>,
    route: Route,
}

impl OtherReplica {
    /// Returns the replica at the end of `route`.
    #[must_use]
    pub fn new(wire: Arc<dyn Transport>, route: Route) -> Self {
        Self { wire, route }
    }

    /// Sends a request to the replica's [`StateFiles::serve`].
    pub fn fetch(&self, body: Bytes) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let (route, kind) = (self.route, Kind::Fetch);
        self.wire.call(Call { route, kind, body })
    }
}
