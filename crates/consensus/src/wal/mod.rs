//! The node's write-ahead log: segments, group commit, recovery and purging. It tracks replicas and
//! indexes, but does not interpret entries.

pub(crate) mod bit_flips;
mod by_index;
mod cache;
mod corrupt_range;
mod erase;
mod index;
mod log;
mod preallocator;
pub(crate) mod quarantine;
mod queue;
mod read;
mod readers;
mod record;
mod recovery;
mod room;
mod roster;
mod segment;
mod slot;
mod survey;
mod sync_time;
mod writer;

use std::io;
use std::path::{Path, PathBuf};

pub use corrupt_range::CorruptRange;
pub use index::Extent;
pub use log::{Wal, WalOptions};
pub use queue::{Done, Job};
pub use read::Read;
pub(crate) use read::ReadPurpose;
pub(crate) use readers::{ReadProgress, Readers};
pub(crate) use record::HEAD as RECORD_HEAD;
pub use record::{Parsed, Record, RecordKind};
pub use survey::{SegmentReport, Survey, survey};
pub use writer::Log;

/// The reason why a log cannot be opened. Nothing is deleted or changed in any of these cases.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Data that was durable is corrupt. The affected replicas on this node must be rebuilt.
    #[error("log segment {path} is corrupt at byte {offset}: {what}")]
    Corrupt {
        path: PathBuf,
        offset: u64,
        what: String,
    },
    /// The log is corrupt, and the affected replicas cannot be identified or include the metadata
    /// replica. The node must be replaced.
    #[error(
        "log segment {path} is corrupt at byte {offset} ({what}), and {why}. Nothing was changed. `fanfare \
         doctor` with the data directory shows everything that is wrong; replace the node (`fanfare cluster \
         replace`), and keep this directory until then"
    )]
    Beyond {
        path: PathBuf,
        offset: u64,
        what: String,
        why: String,
    },
    /// A later version wrote the log.
    #[error("{path} has format {found}, and this version reads formats up to {known}")]
    Newer {
        path: PathBuf,
        found: u32,
        known: u32,
    },
    /// The node's marker shows that a log existed, but it is missing.
    #[error(transparent)]
    StoreMismatch(#[from] crate::StoreMismatch),
    #[error("the disk failed at {path}")]
    Disk { path: PathBuf, source: io::Error },
}

impl OpenError {
    /// Returns a function that adds `path` to an I/O error.
    pub(crate) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self + Copy {
        move |source| Self::Disk {
            path: path.to_path_buf(),
            source,
        }
    }
}

#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod erase_tests;
#[cfg(test)]
mod fault_tests;
#[cfg(test)]
mod purge_tests;
#[cfg(test)]
mod survey_tests;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
