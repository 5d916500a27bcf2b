//! Decides whether a sender waits for the other ready tasks, so that their work joins its batch.
//!
//! Yielding costs a system call, which is wasted on a node that handles one message at a time.

/// The recent batch sizes of one sender.
#[derive(Clone, Copy, Debug, Default)]
pub struct Coalescing {
    /// The number of consecutive batches that had a single item.
    singles: u32,
}

impl Coalescing {
    /// The sender stops waiting after this many batches with a single item.
    const GIVE_UP_AFTER: u32 = 4;
    /// It still waits for one batch in this many, because batches may only form while it waits.
    const PROBE_EVERY: u32 = 16;

    /// Returns true if the sender should wait before it closes its next batch.
    pub fn should_wait(self) -> bool {
        self.singles < Self::GIVE_UP_AFTER || self.singles.is_multiple_of(Self::PROBE_EVERY)
    }

    /// Records the number of items in a batch.
    pub fn record(&mut self, items: usize) {
        match items {
            0 => {}
            1 => self.singles = self.singles.wrapping_add(1),
            _ => self.singles = 0,
        }
    }
}

#[cfg(test)]
mod tests;
