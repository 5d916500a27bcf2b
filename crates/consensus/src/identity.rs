//! The identity marker of a data directory, which records its owner and the number of starts.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Buf as _;
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId};
use fanfare_host::{Disk, read_file, replace_file};

use crate::disk::create_dir;

/// The marker's file name.
const NAME: &str = "identity";
const MAGIC: &[u8; 8] = b"FANFIDN\0";
const FORMAT: u32 = 1;
/// The size of the file: magic, format, cluster, node, disk, generation and checksum.
const SIZE: usize = 8 + 4 + 16 + 8 + 16 + 8 + 4;

/// The contents of a data directory's marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub disk: DiskId,
    /// The number of times that the node has started, which is 0 before the first start.
    pub generation: Generation,
}

/// The reason why a node cannot use a data directory.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// There is no marker. The disk is new or has lost its data, and only the cluster metadata can
    /// tell which.
    #[error("{path} does not exist")]
    Missing { path: PathBuf },
    #[error("{path} is corrupt: {what}")]
    Corrupt { path: PathBuf, what: &'static str },
    #[error("{path} has format {found}, and this version reads formats up to {known}")]
    Newer {
        path: PathBuf,
        found: u32,
        known: u32,
    },
    /// `create` found an existing marker.
    #[error("{path} already exists")]
    Exists { path: PathBuf },
    #[error("the disk failed at {path}")]
    Disk { path: PathBuf, source: io::Error },
}

impl IdentityError {
    /// Returns a function that adds `path` to an I/O error.
    pub fn at(path: &Path) -> impl FnOnce(io::Error) -> Self + Copy {
        move |source| Self::Disk {
            path: path.to_path_buf(),
            source,
        }
    }
}

impl Identity {
    /// Reads the marker in `dir`. This blocks.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Self, IdentityError> {
        let path = path(dir);
        // Read one extra byte to detect a file that is too long.
        match read_file(disk, &path, SIZE as u64 + 1) {
            Ok(bytes) => Self::decode(path, &bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(IdentityError::Missing { path })
            }
            Err(source) => Err(IdentityError::Disk { path, source }),
        }
    }

    /// Durably writes the first marker in `dir`, with generation 0. This blocks.
    pub fn create(
        disk: &dyn Disk,
        dir: &Path,
        cluster: ClusterId,
        node: NodeId,
        id: DiskId,
    ) -> Result<Self, IdentityError> {
        match Self::read(disk, dir) {
            Err(IdentityError::Missing { .. }) => {}
            Err(error) => return Err(error),
            Ok(_) => return Err(IdentityError::Exists { path: path(dir) }),
        }
        let first = Self {
            cluster,
            node,
            disk: id,
            generation: Generation(0),
        };
        create_dir(disk, dir).map_err(IdentityError::at(&path(dir)))?;
        first.put(disk, dir)?;
        Ok(first)
    }

    /// Returns the marker for the next start.
    #[must_use]
    pub fn next(self) -> Self {
        Self {
            generation: Generation(self.generation.0 + 1),
            ..self
        }
    }

    /// Returns the marker of the previous start.
    #[must_use]
    pub fn before(self) -> Self {
        Self {
            generation: Generation(self.generation.0.saturating_sub(1)),
            ..self
        }
    }

    /// Durably increments the generation. Call this before the node serves. This blocks.
    pub fn next_generation(self, disk: &dyn Disk, dir: &Path) -> Result<Self, IdentityError> {
        let next = self.next();
        next.put(disk, dir)?;
        Ok(next)
    }

    /// Durably writes the marker to `dir`, replacing any existing one. This blocks.
    pub fn put(&self, disk: &dyn Disk, dir: &Path) -> Result<(), IdentityError> {
        let path = path(dir);
        replace_file(disk, dir, &path, &self.encode()).map_err(IdentityError::at(&path))
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SIZE);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&self.cluster.0.to_le_bytes());
        bytes.extend_from_slice(&self.node.0.to_le_bytes());
        bytes.extend_from_slice(&self.disk.0.to_le_bytes());
        bytes.extend_from_slice(&self.generation.0.to_le_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    fn decode(path: PathBuf, bytes: &[u8]) -> Result<Self, IdentityError> {
        let corrupt = |path, what| Err(IdentityError::Corrupt { path, what });
        let Some(whole) = bytes.get(..SIZE) else {
            return corrupt(path, "it is too short");
        };
        let Some(mut rest) = whole.strip_prefix(MAGIC) else {
            return corrupt(path, "bad magic");
        };
        let (found, known) = (rest.get_u32_le(), FORMAT);
        if found > known {
            return Err(IdentityError::Newer { path, found, known });
        }
        let marker = Self {
            cluster: ClusterId(rest.get_u128_le()),
            node: NodeId(rest.get_u64_le()),
            disk: DiskId(rest.get_u128_le()),
            generation: Generation(rest.get_u64_le()),
        };
        let is_sound = rest.get_u32_le() == crc32c::crc32c(&whole[..SIZE - 4]);
        if found != known || bytes.len() != SIZE || !is_sound {
            return corrupt(path, "the checksum is wrong");
        }
        Ok(marker)
    }
}

/// Returns the path of the marker in `dir`.
pub(crate) fn path(dir: &Path) -> PathBuf {
    dir.join(NAME)
}

#[cfg(test)]
mod tests;
