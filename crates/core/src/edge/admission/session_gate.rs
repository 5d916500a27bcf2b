//! Paces new sessions while the reads of earlier ones are backed up.
//!
//! If all users of a storm were let in, they would share the node equally, and all would time out
//! before any had caught up.

/// A session opens at least once in this many ticks, so that slow reads cannot lock out all new
/// clients.
const MAX_CLOSED_TICKS: u32 = 8;
/// The highest quota, which is more sessions than any node can open in a tick.
const MAX_PER_TICK: usize = 4_096;
/// The first quota, which is slightly fewer sessions than one core serves in a tick.
const INITIAL_PER_TICK: usize = 4;

/// The number of waiting sessions that may open in a tick.
#[derive(Debug)]
pub(super) struct SessionGate {
    quota: usize,
    closed_ticks: u32,
}

impl Default for SessionGate {
    fn default() -> Self {
        Self {
            quota: INITIAL_PER_TICK,
            closed_ticks: 0,
        }
    }
}

impl SessionGate {
    pub(super) fn quota(&self) -> usize {
        self.quota
    }

    /// Returns true if one session must open although its reads will be slow.
    pub(super) fn is_starved(&self) -> bool {
        self.closed_ticks >= MAX_CLOSED_TICKS
    }

    /// Raises the quota by an eighth if it was used up, and otherwise lowers it by a quarter.
    pub(super) fn on_tick(&mut self, opened: usize) {
        let next = match opened >= self.quota {
            true => self.quota + self.quota.div_ceil(8),
            false => self.quota - self.quota.div_ceil(4),
        };
        self.quota = next.clamp(1, MAX_PER_TICK);
        self.closed_ticks = if opened == 0 {
            self.closed_ticks + 1
        } else {
            0
        };
    }
}
