//! Removes purged entries from the disk at once, instead of when their segment happens to go.

use std::io;

use super::queue::Erase;
use super::{Job, Log};

/// How often erasing one segment is tried. A purge or truncation that is queued behind an attempt
/// keeps the segment alive until it is committed, although its entries are no longer copied.
const ATTEMPTS: u32 = 3;

impl Log {
    /// Ends the current segment. Returns the number of the next, for [`Self::erase_below`].
    pub async fn roll(&self) -> io::Result<u64> {
        self.erase(Erase::Roll).await?;
        Ok(self.segment_numbers().1)
    }

    /// Deletes the segments below `number`, after copying the records that are still needed. Returns
    /// false if one remains because such a record cannot be read.
    pub async fn erase_below(&self, number: u64) -> io::Result<bool> {
        loop {
            let (oldest, _) = self.segment_numbers();
            if oldest >= number {
                return Ok(true);
            }
            // One segment at a time, so that the appends of other replicas get their turn.
            if !self.erase_segment(oldest).await? {
                return Ok(false);
            }
        }
    }

    async fn erase_segment(&self, oldest: u64) -> io::Result<bool> {
        for _ in 0..ATTEMPTS {
            self.erase(Erase::Below(oldest + 1)).await?;
            if self.segment_numbers().0 > oldest {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn erase(&self, step: Erase) -> io::Result<()> {
        let mut job = Job::new(0, Vec::new());
        job.erase = Some(step);
        self.submit_and_wait(job).await
    }
}
