//! Decides when the shards that a node leads propose their batches.
//!
//! They propose together, in rounds. The entries of a round then share one sync on each node and
//! one message to each follower, and the drafts that arrive during a round fill the batches of the
//! next. The busier a node is, the longer its rounds take, and the less each draft costs.
//!
//! That saves CPU time, so a round waits for the previous one only while the CPU is busy. Otherwise
//! rounds overlap, and are only spread over the time that a commit takes.

use std::time::Duration;

use crate::coalescing::Coalescing;

/// Identifies a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoundId {
    number: u64,
    started: Duration,
}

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
    /// While the CPU is busy, how long a round delays the next even if turns are missing. It follows
    /// the duration of recent rounds, so that a slow shard delays quick ones only briefly.
    limit: Duration,
    /// A moving average of the time that a turn takes.
    turn_time: Duration,
    coalescing: Coalescing,
}

impl<S> Default for Scheduler<S> {
    fn default() -> Self {
        Self {
            waiting: Vec::new(),
            round: RoundId::default(),
            missing: 0,
            limit: Self::MAX_LIMIT,
            turn_time: Duration::ZERO,
            coalescing: Coalescing::default(),
        }
    }
}

impl<S> Scheduler<S> {
    /// The bounds on how long a round may delay the next.
    const MIN_LIMIT: Duration = Duration::from_millis(4);
    const MAX_LIMIT: Duration = Duration::from_millis(50);

    /// While the CPU is free, about this many rounds overlap. Without such a pace, a burst of small
    /// batches would fill a shard's window, and later drafts would wait for a whole commit.
    const OVERLAP: u32 = 16;
    /// A timer cannot keep a shorter pace than this, so such rounds start at once.
    const MIN_PACE: Duration = Duration::from_millis(1);
    /// A turn counts as at most this long, so that a stalled shard hardly slows down the pace.
    const MAX_TURN_TIME: Duration = Duration::from_millis(200);

    /// Starts a round for the calling shard alone, unless it has to wait or others may join it.
    pub fn start_at_once(&mut self, now: Duration, is_cpu_busy: bool) -> Option<RoundId> {
        let waits = !self.waiting.is_empty() || now < self.next_start(is_cpu_busy);
        (!waits && !self.should_gather(is_cpu_busy)).then(|| self.start(now, 1, is_cpu_busy))
    }

    /// Returns true if the node's ready tasks should run before the next round starts, so that the
    /// drafts which it has already received get to their shards.
    pub fn should_gather(&self, is_cpu_busy: bool) -> bool {
        is_cpu_busy && self.coalescing.should_wait()
    }

    /// Records that a shard has a batch to propose. Returns true if it is the first to wait.
    pub fn request(&mut self, shard: S) -> bool {
        self.waiting.push(shard);
        self.waiting.len() == 1
    }

    /// Records that a shard's batch has ended, or that it had none. Returns true if that lets the
    /// next round start.
    pub fn end_turn(&mut self, round: RoundId, now: Duration) -> bool {
        let took = now.saturating_sub(round.started);
        self.turn_time = (self.turn_time * 3 + took.min(Self::MAX_TURN_TIME)) / 4;
        if round != self.round || self.missing == 0 {
            return false;
        }
        self.missing -= 1;
        if self.missing == 0 {
            self.limit = (took * 4).clamp(Self::MIN_LIMIT, Self::MAX_LIMIT);
        }
        self.missing == 0 && !self.waiting.is_empty()
    }

    /// Starts a round if shards are waiting and the previous round allows it.
    pub fn next(&mut self, now: Duration, is_cpu_busy: bool) -> Next<S> {
        if self.waiting.is_empty() {
            return Next::Idle;
        }
        let start = self.next_start(is_cpu_busy);
        if now < start {
            return Next::WaitUntil(start);
        }
        let round = self.start(now, self.waiting.len(), is_cpu_busy);
        Next::Round(round, std::mem::take(&mut self.waiting))
    }

    /// Returns the time from which the next round may start.
    fn next_start(&self, is_cpu_busy: bool) -> Duration {
        let pace = self.turn_time / Self::OVERLAP;
        match (self.missing, is_cpu_busy) {
            (1.., true) => self.round.started + self.limit,
            (1.., false) if pace >= Self::MIN_PACE => self.round.started + pace,
            (0, _) | (1.., false) => Duration::ZERO,
        }
    }

    /// Starts a round. The next may start once three quarters of its turns have ended, because the
    /// others may belong to shards with slow replicas.
    fn start(&mut self, now: Duration, turns: usize, is_cpu_busy: bool) -> RoundId {
        if self.missing > 0 && is_cpu_busy {
            // The whole node may have become slower.
            self.limit = (self.limit * 2).min(Self::MAX_LIMIT);
        }
        self.coalescing.record(turns);
        self.missing = (turns * 3).div_ceil(4);
        self.round = RoundId {
            number: self.round.number + 1,
            started: now,
        };
        self.round
    }
}

#[cfg(test)]
mod tests;
