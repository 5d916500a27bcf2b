//! The transfer of one shard's files to its node during a restore: which chunks the node writes, and
//! when it gives up on the command that sends them.
//!
//! The files arrive one after another, so a chunk's position among all bytes tells a repeated one.

use std::time::Duration;

/// Another command may replace a load that has had no request for this long.
pub const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The files of a load are deleted if it has had no request for this long.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum number of files of a load, which is more than a manifest can list.
const MAX_FILES: u64 = 1 << 18;

/// A load that has begun and is not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Load {
    /// The command chooses it.
    number: u64,
    total_bytes: u64,
    received: u64,
    files: u64,
    /// The file of the last chunk: the ID of a table, or `None` for the checkpoint.
    table: Option<u64>,
    /// The position at which that file has begun.
    file_start: u64,
    used_at: Duration,
}

/// What a node does with a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placed {
    /// It has the chunk already.
    Repeated,
    /// It writes the chunk at this offset of its file. At 0, that is a new one.
    At(u64),
}

/// A chunk that no correct command sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a chunk is empty, out of order, or beyond the announced size")]
pub struct BadChunk;

impl Load {
    pub fn new(number: u64, total_bytes: u64, now: Duration) -> Self {
        Self {
            number,
            total_bytes,
            received: 0,
            files: 0,
            table: None,
            file_start: 0,
            used_at: now,
        }
    }

    /// Returns true if the load has this number, which counts as a request.
    pub fn touch(&mut self, number: u64, now: Duration) -> bool {
        let is_own = number == self.number;
        if is_own {
            self.used_at = now;
        }
        is_own
    }

    /// Returns true if another command may begin its own load in place of this one.
    pub fn yields(&self, now: Duration) -> bool {
        now.saturating_sub(self.used_at) >= TAKEOVER_TIMEOUT
    }

    /// Returns true if the node should delete the files.
    pub fn is_abandoned(&self, now: Duration) -> bool {
        now.saturating_sub(self.used_at) >= IDLE_TIMEOUT
    }

    /// Takes `length` bytes of a file, which follow `position` bytes of all files.
    pub fn place(
        &mut self,
        table: Option<u64>,
        position: u64,
        length: u64,
    ) -> Result<Placed, BadChunk> {
        let end = position.checked_add(length);
        let end = end.filter(|end| length > 0 && *end <= self.total_bytes);
        let end = end.ok_or(BadChunk)?;
        if end <= self.received {
            return Ok(Placed::Repeated);
        }
        let is_new_file = self.files == 0 || table != self.table;
        if position != self.received || (is_new_file && self.files >= MAX_FILES) {
            return Err(BadChunk);
        }
        if is_new_file {
            (self.files, self.table, self.file_start) = (self.files + 1, table, position);
        }
        self.received = end;
        Ok(Placed::At(position - self.file_start))
    }
}

#[cfg(test)]
mod tests;
