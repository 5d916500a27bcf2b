//! Paces new sessions while the reads of earlier sessions are backed up.
//!
//! If a crowd of connecting users were all admitted at once, they would share the node equally, and all
//! would time out before any had caught up.
//!
//! A *tick* is one call of `Windows::tick`, every 25 ms. The *quota* is the number of waiting sessions
//! that may open in a tick.

/// New sessions wait while reads are slow. After this many ticks of 25 ms in which no session has
/// opened, one session opens anyway, so that slow reads cannot lock out all new clients.
const MAX_CLOSED_TICKS: u32 = 8;
/// The upper bound for the number of sessions that may open in a tick. No node can open that many.
const MAX_PER_TICK: usize = 4_096;
/// The number of waiting sessions that may open in each tick of 25 ms, until the gate has adapted this
/// rate to the load. Even a slow core can serve this rate.
const INITIAL_PER_TICK: usize = 4;
/// The quota doubles only up to this number, which is more than one core can serve. A node also looks idle
/// while the first requests of distant clients are still on their way.
const MAX_DOUBLED: usize = 128;

/// An adaptive rate limit on opening the sessions that wait while reads are slow.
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

    /// Returns true if no session has opened for so long that one session must open despite slow reads.
    pub(super) fn is_starved(&self) -> bool {
        self.closed_ticks >= MAX_CLOSED_TICKS
    }

    /// Doubles the quota, because the node has served the sessions of the last tick and has time left.
    /// Twice their work takes at most two ticks, which is the delay at which reads count as slow.
    pub(super) fn on_idle(&mut self) {
        let doubled = (2 * self.quota).clamp(INITIAL_PER_TICK, MAX_DOUBLED);
        self.quota = self.quota.max(doubled);
    }

    /// Adapts the quota of sessions that may open in a tick, given that `opened` sessions opened in
    /// this tick. The quota rises by an eighth if it was used up, and otherwise falls by a quarter.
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
