//! Identity markers inside the store.
//!
//! The log directory and the replicas directory each have a marker that records their owner and the
//! last start that used them. These reveal a directory that is missing, is older than the others,
//! or belongs to another node. Existing data without markers receives them.

use std::io;
use std::path::{Path, PathBuf};

use fanfare_core::id::{ClusterId, Generation, NodeId};
use fanfare_host::Disk;

use crate::{Identity, IdentityError};

/// The advice for a directory that is permanently lost.
const REPLACE_ADVICE: &str = "If it is permanently lost, replace the node, because it no longer \
                              knows what it acknowledged: start an empty one under another name, \
                              and once it has joined run `fanfare cluster replace`";

/// The reason why a store is not the one that its node last used. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum StoreMismatch {
    #[error(
        "{dir} does not have the log that this node wrote. If the log is on a volume of its own, mount that \
         and start again: nothing is lost then. {REPLACE_ADVICE}"
    )]
    LogGone { dir: PathBuf },
    #[error(
        "{dir} is an old copy of this node's log: it ends with start {found}, and the node also wrote to its \
         log in start {known}. Restore the newest copy and start again. {REPLACE_ADVICE}"
    )]
    LogOlder {
        dir: PathBuf,
        found: Generation,
        known: Generation,
    },
    #[error(
        "{dir} is empty, and {count} replicas in the log need what was there. If that is on a volume of \
         its own, mount it and start again: nothing is lost then. {REPLACE_ADVICE}"
    )]
    ReplicasGone { dir: PathBuf, count: usize },
    #[error(
        "{dir} belongs to node {node} of cluster {cluster}. Put back the directory of this node and start \
         again. {REPLACE_ADVICE}"
    )]
    Foreign {
        dir: PathBuf,
        cluster: ClusterId,
        node: NodeId,
    },
    #[error(transparent)]
    Marker(#[from] IdentityError),
}

/// The result of reading a directory's marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MarkerState {
    Nothing,
    /// The marker exists but is corrupt, so only the directory's contents can be checked.
    Unreadable,
    Marker(Identity),
}

impl MarkerState {
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Self, IdentityError> {
        match Identity::read(disk, dir) {
            Ok(marker) => Ok(Self::Marker(marker)),
            Err(IdentityError::Missing { .. }) => Ok(Self::Nothing),
            Err(IdentityError::Corrupt { .. }) => Ok(Self::Unreadable),
            Err(error) => Err(error),
        }
    }

    fn generation(self) -> Option<Generation> {
        match self {
            Self::Marker(marker) => Some(marker.generation),
            Self::Nothing | Self::Unreadable => None,
        }
    }
}

/// The directories of a store.
pub(crate) struct Dirs<'a> {
    pub(crate) log: &'a Path,
    pub(crate) replicas: &'a Path,
}

impl Dirs<'_> {
    /// Verifies that these are the directories that the node `own` last used, and returns the
    /// newest generation in their markers.
    pub(crate) fn verify(
        &self,
        disk: &dyn Disk,
        own: &Identity,
    ) -> Result<Option<Generation>, StoreMismatch> {
        if !has_log(disk, self.log).map_err(IdentityError::at(self.log))? {
            let dir = self.log.to_path_buf();
            return Err(StoreMismatch::LogGone { dir });
        }
        let log = MarkerState::read(disk, self.log)?;
        let replicas = MarkerState::read(disk, self.replicas)?;
        self.compare_markers(own, log, replicas)?;
        Ok(log.generation().max(replicas.generation()))
    }

    /// Compares the directories' markers with the node's. A start writes the log's marker before
    /// that of the replicas, so a log with an older marker is a stale copy.
    fn compare_markers(
        &self,
        own: &Identity,
        log: MarkerState,
        replicas: MarkerState,
    ) -> Result<(), StoreMismatch> {
        for (dir, found) in [(self.log, log), (self.replicas, replicas)] {
            let MarkerState::Marker(other) = found else {
                continue;
            };
            if (other.cluster, other.node, other.disk) != (own.cluster, own.node, own.disk) {
                return Err(StoreMismatch::Foreign {
                    dir: dir.to_path_buf(),
                    cluster: other.cluster,
                    node: other.node,
                });
            }
        }
        let dir = || self.log.to_path_buf();
        match (log, log.generation(), replicas.generation()) {
            (MarkerState::Nothing, _, _) if replicas != MarkerState::Nothing => {
                Err(StoreMismatch::LogGone { dir: dir() })
            }
            (_, Some(found), Some(known)) if found < known => Err(StoreMismatch::LogOlder {
                dir: dir(),
                found,
                known,
            }),
            _ => Ok(()),
        }
    }
}

/// Returns true if `dir` contains a log, or the remains of one after a crash.
pub(crate) fn has_log(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    let is_segment = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // A segment that was still being created has never held a record.
        name.contains(".wal") && !name.ends_with(".new")
    };
    match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        listed => Ok(listed?.iter().any(is_segment)),
    }
}

#[cfg(test)]
mod tests;
