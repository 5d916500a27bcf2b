//! Removes purged entries from the disk on request. They would otherwise stay until their segment
//! is reclaimed.

use std::io;

use super::queue::Erase;
use super::{Job, Log};

/// The number of attempts to erase one segment. An attempt can fail while a purge or truncation is
/// waiting to be synced: the entries that it removes are not copied out of the segment, but still
/// prevent the segment's deletion.
const ATTEMPTS: u32 = 3;

impl Log {
    /// Ends the current segment. Returns the number of the new segment, to pass to
    /// [`Self::erase_below`].
    pub async fn roll(&self) -> io::Result<u64> {
        self.erase(Erase::Roll).await?;
        Ok(self.segment_numbers().1)
    }

    /// Deletes the segments below `number`, after copying their live records to the end of the log.
    /// Returns false if a segment remains because one of its live records cannot be read.
    pub async fn erase_below(&self, number: u64) -> io::Result<bool> {
        loop {
            let (oldest, _) = self.segment_numbers();
            if oldest >= number {
                return Ok(true);
            }
            // Erase one segment in each job, so that the writer can commit the replicas' appends in
            // between.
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
