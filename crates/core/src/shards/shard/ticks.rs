//! Decides when a leader proposes the `Tick` entries that let data expire in an idle shard.

use std::time::Duration;

use super::Shard;

/// Schedules a leader's `Tick` entries in rounds. A *round* drops all data that has expired by its
/// start, which may take several entries because the work of one entry is bounded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ticks {
    /// When the next round of ticks may begin, on the leader's clock.
    next: Duration,
    /// The running time at which the latest round of ticks began. The round drops the data that had
    /// expired by then.
    round_ms: u64,
}

impl Ticks {
    /// The interval between rounds. Everything that expires in between is dropped together.
    pub const INTERVAL: Duration = Duration::from_secs(1);

    /// Returns true if a new round begins, so that a `Tick` must be proposed.
    pub fn begin(&mut self, now: Duration, running_ms: u64, shard: &Shard) -> bool {
        let begins = now >= self.next && shard.needs_tick(running_ms);
        if begins {
            self.next = now + Self::INTERVAL;
            self.round_ms = running_ms;
        }
        begins
    }

    /// Returns true if the last round is unfinished, so that another `Tick` follows at once.
    pub fn has_more_work(&self, shard: &Shard) -> bool {
        shard.needs_tick(self.round_ms)
    }
}
