//! The files of a state that needs none, which count how often a snapshot fetches them.

use std::any::Any;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _, ready};

use crate::{OtherReplica, StateFiles};

#[derive(Debug, Default)]
pub(crate) struct CountedFiles {
    pub(crate) fetches: fanfare_host::Counter,
}

impl StateFiles for CountedFiles {
    fn open(&self, _: &Path, _: Option<&Bytes>) -> io::Result<()> {
        Ok(())
    }

    fn copy_to(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn pin(&self) -> Arc<dyn Any + Send + Sync> {
        Arc::new(())
    }

    fn fetch(
        self: Arc<Self>,
        _: Bytes,
        _: OtherReplica,
    ) -> BoxFuture<'static, Result<Option<Bytes>, String>> {
        self.fetches.inc();
        ready(Ok(None)).boxed()
    }

    fn serve(self: Arc<Self>, _: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        ready(Ok(Bytes::new())).boxed()
    }

    fn close(self: Arc<Self>) -> BoxFuture<'static, ()> {
        ready(()).boxed()
    }
}
