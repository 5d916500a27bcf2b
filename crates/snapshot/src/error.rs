//! The ways in which work on a repository can fail. Paths are relative to the repository.

use std::{fmt, io};

use fanfare_client::AdminError;
use fanfare_core::id::ShardId;

use crate::id::SnapshotId;
use crate::manifest::{Cluster, Manifest};

/// The reason why an operation has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The store has failed a request. The file may be intact.
    #[error("cannot {action} {path}: {error}")]
    Store {
        action: &'static str,
        path: String,
        error: io::Error,
    },
    /// A file is missing, or is not what was written.
    #[error("{path}: {why}")]
    BadFile { path: String, why: String },
    #[error("it has no snapshot")]
    NoSnapshot,
    #[error("it has no snapshot {0}: `fanfare snapshot list` shows those that it has")]
    UnknownSnapshot(SnapshotId),
    #[error("it has the snapshots of another cluster: use another directory or prefix")]
    OtherLineage,
    #[error(
        "it belongs to the cluster {owner}, and this is {ours}, {why}. If this one is meant to own \
         it, run `fanfare snapshot claim` with this repository"
    )]
    OtherOwner {
        owner: Box<Cluster>,
        ours: Box<Cluster>,
        why: &'static str,
    },
    #[error(
        "it is empty, although the cluster has had snapshots here. Check that its volume is mounted, \
         and that nothing deletes its files. To start again without them, add --new-repository"
    )]
    Vanished,
    #[error("it has only partial snapshots: name one with --id")]
    OnlyPartial,
    /// The snapshot was written without some shards. `why` has a line for each of them.
    #[error(
        "the snapshot {} is partial, because these shards cannot be copied:\n{why}It has the other \
         shards, but does not count as a backup, and only --id restores it. Check `fanfare cluster \
         status`, and take another one when they are back", .manifest.id
    )]
    Partial {
        manifest: Box<Manifest>,
        uploaded_bytes: u64,
        why: String,
    },
    #[error("snapshot {0} is intact, but is not of this cluster, so that was not recorded")]
    NotOwn(SnapshotId),
    /// The text describes the other lock.
    #[error("nothing was deleted, because {0}")]
    Locked(String),
    #[error("its lock was not renewed in time, so the command has stopped ({0}): run it again")]
    LockLost(String),
    #[error(
        "nothing was deleted, because a manifest cannot be read, and its snapshot may need any \
         file. If it stays unreadable, delete it to give up that snapshot: {0}"
    )]
    UnreadableManifest(Box<Self>),
    #[error(
        "nothing was deleted, because the newest snapshot cannot be read. Take another one first: {0}"
    )]
    IncompleteNewest(Box<Self>),
    /// No node responds at the start, or one has refused for good.
    #[error(transparent)]
    Cluster(AdminError),
    /// The cluster has not provided one of its parts in time.
    #[error(
        "no snapshot was taken, because {part} cannot be copied: {why}\n`fanfare cluster status` \
         shows the state of the cluster. The next run reuses the files that were uploaded"
    )]
    Unavailable { part: String, why: String },
    #[error(
        "the snapshot has feature level {0}, which this release cannot read: use a newer one for the \
         command and for the nodes"
    )]
    NewerLevel(u32),
    /// The ops port has not created the cluster of a restore, or found it.
    #[error(transparent)]
    Ops(AdminError),
    #[error(
        "nothing was loaded, because the cluster is being restored from the snapshot whose ID begins \
         with {0:013}. For an older or a newer one, start the nodes again with empty data \
         directories. To continue, use a repository that has that snapshot, without --id"
    )]
    OtherSnapshot(u64),
    #[error(
        "nothing was loaded, because {0} is not the cluster's newest snapshot, whose ID begins with \
         {1:013}. A shard cannot be loaded a second time, so use that one. To lose everything after the \
         older one, check it with `fanfare snapshot verify REPOSITORY --id {0}`, and add --accept-data-loss"
    )]
    NotNewest(SnapshotId, u64),
    #[error(
        "the lost shards are not back: {0}\nCheck `fanfare cluster status`, and run the command again"
    )]
    NotRecreated(String),
    #[error(
        "nothing was loaded, because the cluster is already restored from snapshot {restored}, and not \
         from the newest, {newest}. To change to the newest, start the nodes again with empty data \
         directories. To keep what is restored, go on to `fanfare cluster resume`"
    )]
    AlreadyRestored {
        restored: SnapshotId,
        newest: SnapshotId,
    },
    /// A node has not taken a shard, or the shard has no leader in time.
    #[error("shard {shard} is not restored: {why}\nRun the command again once that is corrected")]
    NotRestored { shard: ShardId, why: String },
    /// All shards without a damaged file are restored.
    #[error("{}", describe_damage(.0))]
    Damaged(Vec<DamagedFile>),
}

/// A file of a shard that a restore has found damaged or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedFile {
    pub shard: ShardId,
    pub path: String,
    pub why: String,
    /// Only such a file can be loaded although it is damaged.
    pub has_messages: bool,
}

impl fmt::Display for DamagedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {}: {}: {}", self.shard, self.path, self.why)
    }
}

fn describe_damage(files: &[DamagedFile]) -> String {
    let mut text =
        "these shards are not restored, because each has a bad file or none:\n".to_owned();
    text.extend(files.iter().map(|file| format!("  {file}\n")));
    text.push_str(
        "Run the command again with another copy of the repository, or with \
         the --id of an older snapshot, from which it then takes these shards",
    );
    if files.iter().any(|file| file.has_messages) {
        text.push_str(
            ". --accept-data-loss loads damaged files of messages anyway, and loses only what \
             cannot be read",
        );
    }
    text
}

impl Error {
    /// Returns a function that converts the error of a request to the store.
    pub(crate) fn of_store(action: &'static str, path: &str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Store {
            action,
            path: path.to_owned(),
            error,
        }
    }

    pub(crate) fn bad_file(path: &str, why: impl Into<String>) -> Self {
        Self::BadFile {
            path: path.to_owned(),
            why: why.into(),
        }
    }

    /// Returns true if the store has no room for a file.
    #[must_use]
    pub fn is_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Store { error, .. } if matches!(error.kind(), StorageFull | QuotaExceeded))
    }
}
