//! The ways in which reading a table can fail.

use std::io;
use std::path::{Path, PathBuf};

use fanfare_host::system;

/// An error from reading a table.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Repeat the read on a thread that may block, with [`Access::Disk`](crate::Access::Disk).
    #[error("a block is not in the cache")]
    NotCached,
    #[error(transparent)]
    Corrupt(Damage),
    #[error("{} has format {format}, which a newer release wrote", path.display())]
    Unsupported { path: PathBuf, format: u32 },
    /// The disk reported an error. The file may be intact, or have a bad sector where `keys` are.
    #[error("cannot read {}: {error}", path.display())]
    Io {
        path: PathBuf,
        error: io::Error,
        keys: KeyRange,
    },
}

impl Error {
    /// Returns the file and the keys that are lost, or `None` if a later read may succeed.
    pub fn damage(&self) -> Option<(&Path, &KeyRange)> {
        match self {
            Self::Corrupt(Damage { path, keys, .. }) => Some((path, keys)),
            Self::Io { path, error, keys } if system::is_bad_sector(error) => Some((path, keys)),
            Self::Io { .. } | Self::NotCached | Self::Unsupported { .. } => None,
        }
    }
}

/// A part of a table that is missing or differs from what was written.
#[derive(Debug, thiserror::Error)]
#[error("{} is corrupt: {what}", path.display())]
pub struct Damage {
    pub path: PathBuf,
    pub what: &'static str,
    /// The keys that the part may have held. Other keys are not affected by this damage.
    pub keys: KeyRange,
}

/// A range of keys. The default is all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// The exclusive lower bound.
    pub after: Option<Vec<u8>>,
    /// The inclusive upper bound.
    pub through: Option<Vec<u8>>,
}

impl KeyRange {
    pub fn contains(&self, key: &[u8]) -> bool {
        self.after.as_deref().is_none_or(|after| after < key)
            && self.through.as_deref().is_none_or(|through| key <= through)
    }
}
