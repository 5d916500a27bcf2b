//! The marker of a cold copy, which tells a node that its cluster has gone back in time.
//!
//! It names the latest hold that the copy knows. Any later hold covers it, so a marker counts once,
//! and the markers of all nodes lead to the same hold.

use std::io;
use std::path::{Path, PathBuf};

use fanfare_consensus::{Identity, IdentityError};
use fanfare_core::id::{ClusterId, Generation};
use fanfare_core::level;
use fanfare_core::view::View;
use fanfare_host::{Disk, replace_file};

use crate::hint::{self, Hint};
use crate::{HintError, pair_file};

const MAGIC: &[u8; 8] = b"ffadopt1";

/// The contents of the marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ColdCopy {
    /// The last start before the copy was made.
    pub(crate) generation: Generation,
    /// The copy's [`View::held_at`].
    pub(crate) held_at: u64,
}

/// A data directory that has been adopted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdoptedCopy {
    pub cluster: ClusterId,
    /// The name of its node.
    pub name: String,
    /// The names of the other storage nodes.
    pub others: Vec<String>,
    /// The file that was written.
    pub marker: PathBuf,
}

/// The reason why a data directory was not adopted. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum AdoptCopyError {
    #[error("{dir} is not the data directory of a node: it has no file `identity`")]
    NoData { dir: PathBuf },
    #[error(
        "{dir} is in use by a running node: stop it first. Adopt only a copy, and before its node starts"
    )]
    InUse { dir: PathBuf },
    #[error(
        "{path} is missing, corrupt, or from another cluster. Start the nodes where no client or \
         other system reaches them, which writes it again. Then stop them, and adopt the directories"
    )]
    NoHint { path: PathBuf },
    #[error(
        "this copy has feature level {level}, and adopting it needs level {needs}. Start the nodes \
         without `outbox.url`, where they reach no clients, hooks or push services, and run `fanfare \
         cluster upgrade`. Then stop them, and adopt the directories"
    )]
    LevelBelow { level: u32, needs: u32 },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Hint(#[from] HintError),
    #[error("the disk failed at {path}")]
    Disk { path: PathBuf, source: io::Error },
}

/// Marks the data directory of a stopped node as a cold copy, so that its next start holds the
/// cluster. Repeating this changes nothing. It blocks.
pub fn adopt_copy(disk: &dyn Disk, dir: &Path) -> Result<AdoptedCopy, AdoptCopyError> {
    // The lock also keeps a node from starting meanwhile.
    let _lock = disk.lock(dir, false).map_err(|source| {
        let dir = dir.to_owned();
        if source.kind() == io::ErrorKind::WouldBlock {
            AdoptCopyError::InUse { dir }
        } else {
            AdoptCopyError::Disk { path: dir, source }
        }
    })?;
    let identity = Identity::read(disk, dir);
    if matches!(identity, Err(IdentityError::Missing { .. })) {
        let dir = dir.to_owned();
        return Err(AdoptCopyError::NoData { dir });
    }
    let identity = identity?;
    let view = Hint::read(disk, dir)?.map(|hint| hint.view);
    let Some(view) = view.filter(|view| view.cluster == identity.cluster) else {
        let path = hint::path(dir);
        return Err(AdoptCopyError::NoHint { path });
    };
    if view.level < level::HOLD {
        let (level, needs) = (view.level, level::HOLD);
        return Err(AdoptCopyError::LevelBelow { level, needs });
    }
    let marker = path(dir);
    let bytes = pair_file::encode(MAGIC, [identity.generation.0, view.held_at]);
    if let Err(source) = replace_file(disk, dir, &marker, &bytes) {
        let path = marker;
        return Err(AdoptCopyError::Disk { path, source });
    }
    let own = view.nodes.get(&identity.node);
    let others = view.member_nodes().filter(|node| node.id != identity.node);
    Ok(AdoptedCopy {
        cluster: identity.cluster,
        name: own.map_or_else(|| identity.node.to_string(), |node| node.name.clone()),
        others: others.map(|node| node.name.clone()).collect(),
        marker,
    })
}

impl ColdCopy {
    /// Reads the marker in `dir`, if there is one. A corrupt one is an error, because ignoring it
    /// would reuse positions.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Self>> {
        let bytes = match pair_file::read(disk, &path(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let corrupt = || io::Error::new(io::ErrorKind::InvalidData, "it is corrupt");
        let [generation, held_at] = pair_file::decode(MAGIC, &bytes).ok_or_else(corrupt)?;
        Ok(Some(Self {
            generation: Generation(generation),
            held_at,
        }))
    }

    /// Durably removes the marker in `dir`.
    pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        disk.remove(&path(dir))?;
        disk.sync_dir(dir)
    }

    /// Returns true if a hold has begun since the copy was made, even if it has ended.
    pub(crate) fn is_covered_by(self, view: &View) -> bool {
        view.held_at > self.held_at
    }
}

/// Returns the path of the marker in `dir`.
pub(crate) fn path(dir: &Path) -> PathBuf {
    dir.join("adopted")
}
