//! Decides whether a leader keeps several small appends in flight to one follower.
//!
//! An append that is batched with those of other groups is cheap, but the next one has to wait for its
//! response. While entries follow each other that closely and the CPU is free, they use the group's own
//! stream instead, on which none waits.

/// The recent appends to one follower.
#[derive(Clone, Copy, Debug, Default)]
pub struct Overlap {
    /// The number of appends that may still travel alone before they are batched again.
    credit: u32,
}

impl Overlap {
    /// Entries that arrive at random overlap only now and then, and each change to the stream costs one
    /// of them a wait.
    const MEMORY: u32 = 32;

    /// Records that entries were ready before the previous append had its response.
    pub fn on_overlap(&mut self) {
        self.credit = Self::MEMORY;
    }

    /// Returns true if an append with none in flight before it should use the stream. Nobody waits
    /// for the appends of a spare follower.
    pub fn should_stream(&mut self, is_spare: bool, is_cpu_busy: bool) -> bool {
        let credit = if is_cpu_busy { 0 } else { self.credit };
        self.credit = credit.saturating_sub(1);
        credit > 0 && !is_spare
    }
}

#[cfg(test)]
mod tests;
