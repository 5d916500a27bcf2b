//! The node's write-ahead log. All replicas share it, so that one sync serves all their raft
//! groups. It tracks replicas and indexes, but does not interpret entries.
//! docs/adr/002-custom-write-ahead-log.md has the reasons for this design.
//!
//! # Terms
//!
//! - A *segment* is a file of fixed size. It is filled with zeros in advance, so that a sync writes
//!   no metadata.
//! - A [`Record`] is an entry, a vote or another change to one replica's log. It is *live* until a
//!   later record replaces or removes it.
//! - A [`Job`] has records of one replica. It is first *staged*, which shows its records to
//!   readers. A *group commit* then writes and syncs the waiting jobs. This is not the commit of
//!   raft.
//! - A *durability mark* is a record that says how far the log had been synced before it.
//! - A *roster* is a record that counts each replica's records, which tells whose records are
//!   corrupt.
//! - A *purge* removes a replica's oldest entries, and a *truncation* its newest.
//! - A *lost* replica has been given up on this node, because its records may be corrupt.
//!
//! # Invariants
//!
//! - A job succeeds only after its records have been synced, and jobs complete in order.
//! - A failed write or sync *poisons* the log, which then writes nothing more. A second sync could
//!   succeed although the kernel has dropped the data.
//! - Unreadable bytes that a mark declares durable are corruption, and are never truncated. Beyond
//!   the marks they are a *torn* write, and the log ends there.
//! - Segments are deleted oldest first, and only once a mark covers the records that replace
//!   theirs.
//!
//! # Example
//!
//! A group commit ends at byte 5,000. The next one begins with a mark for byte 5,000 and would end
//! at byte 9,000, but the power fails. If recovery cannot read the record at byte 7,000, it ends
//! the log there, because no mark covers that record. If it cannot read the record at byte 3,000,
//! the mark proves that durable data has changed, and it reports corruption. An idle log writes a
//! mark after 50 ms, so that its last commit is covered too.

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

/// The reason why a log cannot be opened. A failed attempt to open a log discards no durable
/// record.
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
    /// The node's files are not the ones that it last used. For example, the log is missing or is
    /// an old copy.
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
