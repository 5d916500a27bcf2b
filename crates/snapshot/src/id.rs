//! The name of a snapshot.

use std::fmt;
use std::str::FromStr;

use fanfare_host::Rng;
use serde::{Deserialize, Serialize};

/// A snapshot that is dated further ahead than this is from a wrong clock, or is seen by one.
const MAX_CLOCK_DIFFERENCE_MS: u64 = 3_600_000;

/// The start of a snapshot and a random suffix. IDs sort by time, also as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct SnapshotId {
    started_ms: u64,
    suffix: u32,
}

/// A text that is not the ID of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected an ID as `fanfare snapshot list` shows it, such as 1794625200123-5e1f09ac")]
pub struct BadSnapshotId;

impl SnapshotId {
    pub(crate) fn new(started_ms: u64, rng: &dyn Rng) -> Self {
        let suffix = rng.next_u64() as u32;
        Self { started_ms, suffix }
    }

    /// Returns true if the snapshot's date cannot be right, so that it must not count as the newest.
    #[must_use]
    pub fn is_in_future(self, now_ms: u64) -> bool {
        self.started_ms > now_ms.saturating_add(MAX_CLOCK_DIFFERENCE_MS)
    }

    /// Returns the start in Unix milliseconds.
    #[must_use]
    pub fn started_ms(self) -> u64 {
        self.started_ms
    }
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:013}-{:08x}", self.started_ms, self.suffix)
    }
}

impl FromStr for SnapshotId {
    type Err = BadSnapshotId;

    fn from_str(text: &str) -> Result<Self, BadSnapshotId> {
        let (time, suffix) = text.split_once('-').ok_or(BadSnapshotId)?;
        let id = Self {
            started_ms: time.parse().map_err(|_| BadSnapshotId)?,
            suffix: u32::from_str_radix(suffix, 16).map_err(|_| BadSnapshotId)?,
        };
        // An ID is the name of a folder, so it has only one spelling.
        (id.to_string() == text).then_some(id).ok_or(BadSnapshotId)
    }
}

impl From<SnapshotId> for String {
    fn from(id: SnapshotId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for SnapshotId {
    type Error = BadSnapshotId;

    fn try_from(text: String) -> Result<Self, BadSnapshotId> {
        text.parse()
    }
}
