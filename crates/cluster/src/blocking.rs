//! Runs blocking disk work for the membership tasks off the async runtime.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fanfare_consensus::{IdentityError, StoreMismatch};
use fanfare_host::{Disk, run_blocking};

use crate::HintError;
use crate::shared::Shared;

impl Shared {
    /// Runs `work` with the disk and the data directory, on a thread that may block.
    pub(crate) async fn disk<T, E>(
        &self,
        work: impl FnOnce(&dyn Disk, &Path) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<Interrupted> + Send + 'static,
    {
        let (disk, of_task) = (Arc::clone(&self.deps.disk), Arc::clone(&self.deps.disk));
        let dir = self.deps.dir.clone();
        let done = async move { run_blocking(&*disk, move || work(&*of_task, &dir)).await };
        let done = self.deps.groups.tasks.spawn(done).await.flatten();
        let path = self.deps.dir.clone();
        done.unwrap_or_else(|_| Err(E::from(Interrupted { path })))
    }
}

/// The error for disk work that did not finish, because it panicked or the runtime is shutting
/// down.
pub(crate) struct Interrupted {
    path: PathBuf,
}

impl From<Interrupted> for io::Error {
    fn from(_: Interrupted) -> Self {
        io::ErrorKind::Interrupted.into()
    }
}

impl From<Interrupted> for IdentityError {
    fn from(Interrupted { path }: Interrupted) -> Self {
        let source = io::ErrorKind::Interrupted.into();
        Self::Disk { path, source }
    }
}

impl From<Interrupted> for StoreMismatch {
    fn from(interrupted: Interrupted) -> Self {
        IdentityError::from(interrupted).into()
    }
}

impl From<Interrupted> for HintError {
    fn from(Interrupted { path }: Interrupted) -> Self {
        let source = io::ErrorKind::Interrupted.into();
        Self::Disk { path, source }
    }
}
