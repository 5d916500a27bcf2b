//! Decides when the shards that a node leads propose their batches.
//!
//! They propose together, in rounds. The entries of a round then share one sync on each node and
//! one message to each follower, and the drafts that arrive during a round fill the batches of the
//! next. The busier a node is, the longer its rounds take, and the less each draft costs.

use std::time::Duration;

/// Identifies a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoundId(u64);

/// What the caller of [`Scheduler::next`] does next.
#[derive(Debug, PartialEq, Eq)]
pub enum Next<S> {
    /// Let these shards propose, and report the end of each one's turn.
    Round(RoundId, Vec<S>),
    /// Ask again at this time, or when [`Scheduler::end_turn`] returns true.
    WaitUntil(Duration),
    /// Ask again when [`Scheduler::request`] returns true.
    Idle,
}

/// The rounds of one node. `S` identifies a shard, which has at most one request at a time.
#[derive(Debug)]
pub struct Scheduler<S> {
    waiting: Vec<S>,
    round: RoundId,
    /// The number of turns of the current round that must still end before the next may start.
    missing: usize,
    started: Duration,
    /// How long after `started` the next round starts even if turns are missing. It follows the
    /// duration of recent rounds, so that a slow shard delays quick ones only briefly.
    limit: Duration,
}

impl<S> Default for Scheduler<S> {
    fn default() -> Self {
        Self {
            waiting: Vec::new(),
            round: RoundId::default(),
            missing: 0,
            started: Duration::ZERO,
            limit: Self::MAX_LIMIT,
        }
    }
}

impl<S> Scheduler<S> {
    /// The bounds on how long a round may delay the next.
    const MIN_LIMIT: Duration = Duration::from_millis(4);
    const MAX_LIMIT: Duration = Duration::from_millis(50);

    /// Records that a shard has a batch to propose. Returns true if it is the first to wait.
    pub fn request(&mut self, shard: S) -> bool {
        self.waiting.push(shard);
        self.waiting.len() == 1
    }

    /// Records that a shard's batch has ended, or that it had none. Returns true if that lets the
    /// next round start.
    pub fn end_turn(&mut self, round: RoundId, now: Duration) -> bool {
        if round != self.round || self.missing == 0 {
            return false;
        }
        self.missing -= 1;
        if self.missing == 0 {
            let took = now.saturating_sub(self.started);
            self.limit = (took * 4).clamp(Self::MIN_LIMIT, Self::MAX_LIMIT);
        }
        self.missing == 0 && !self.waiting.is_empty()
    }

    /// Starts a round if shards are waiting and half of the previous round's turns have ended. The
    /// others may belong to shards with slow replicas, which must not slow down the rest.
    pub fn next(&mut self, now: Duration) -> Next<S> {
        if self.waiting.is_empty() {
            return Next::Idle;
        }
        if self.missing > 0 {
            let deadline = self.started + self.limit;
            if now < deadline {
                return Next::WaitUntil(deadline);
            }
            // The whole node may have become slower.
            self.limit = (self.limit * 2).min(Self::MAX_LIMIT);
        }
        self.round.0 += 1;
        self.missing = self.waiting.len().div_ceil(2);
        self.started = now;
        Next::Round(self.round, std::mem::take(&mut self.waiting))
    }
}

#[cfg(test)]
mod tests;
