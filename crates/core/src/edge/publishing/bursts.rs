//! Sends the drafts of a busy edge in bursts.
//!
//! Each small entry costs every replica CPU time. An edge with a busy CPU and many drafts in flight
//! therefore holds new ones back until its previous burst is acknowledged. If there are many
//! shards, they take turns.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Publishing, Ticket};
use crate::id::ShardId;
use crate::message::Draft;

/// With up to this many small drafts in flight, an edge sends each one immediately. So few would seldom
/// share an entry.
const BUSY: usize = 8;
/// The same with only one leader. That is usually a single node, whose entries are cheap.
const BUSY_WITH_ONLY_LEADER: usize = 128;
/// Storing this many bytes of payload costs a cluster more than storing a small draft does.
const BYTES_PER_WEIGHT: usize = 4 << 10;
/// One or two drafts never make an edge busy, however large.
const MAX_WEIGHT: usize = 4;
/// The longest that a burst delays the next, for example while its shards have no majority.
pub(super) const MAX_DELAY: Duration = Duration::from_millis(50);
/// A burst covers this many shards for each leader, and at least [`MIN_SHARDS`]. With fewer, the
/// further syncs cost more than the larger entries save.
const SHARDS_PER_LEADER: usize = 2;
const MIN_SHARDS: usize = 8;
/// With only one leader, it covers this many.
const SHARDS_OF_ONLY_LEADER: usize = 16;
/// A burst covers at least this fraction of the waiting shards, which bounds their wait.
const MAX_TURNS: usize = 4;

/// Returns the number of small drafts that a draft counts as.
pub(super) fn weight(draft: &Draft) -> usize {
    (1 + draft.content.payload.len() / BYTES_PER_WEIGHT).min(MAX_WEIGHT)
}

/// The current burst, and the shards that wait for a later one.
#[derive(Debug)]
pub(super) struct Bursts {
    /// The limit with only one leader. This is [`BUSY_WITH_ONLY_LEADER`], except in tests.
    pub(super) busy: usize,
    /// The total [`weight`] of the drafts without a result.
    pub(super) load: usize,
    is_cpu_busy: bool,
    waiting: VecDeque<ShardId>,
    /// The last sequence number before the current burst.
    after_seq: u64,
    finished: u64,
    started: Duration,
    deadline: Duration,
}

impl Default for Bursts {
    fn default() -> Self {
        Self {
            busy: BUSY_WITH_ONLY_LEADER,
            load: 0,
            is_cpu_busy: true,
            waiting: VecDeque::new(),
            after_seq: 0,
            finished: 0,
            started: Duration::ZERO,
            deadline: Duration::ZERO,
        }
    }
}

impl Bursts {
    /// Records that the request with this sequence number has its result.
    pub(super) fn on_finished(&mut self, seq: u64) {
        self.finished += u64::from(seq > self.after_seq);
    }

    /// Returns the time by which the next burst starts, if a shard waits for it.
    pub(super) fn next_wake(&self) -> Option<Duration> {
        (!self.waiting.is_empty()).then_some(self.deadline)
    }
}

impl Publishing {
    /// Records whether the node's CPU is busy. While it is not, no draft waits for a burst.
    pub fn set_cpu_busy(&mut self, is_busy: bool) {
        self.bursts.is_cpu_busy = is_busy;
    }

    fn is_busy(&self) -> bool {
        let limit = match self.ready.len() {
            0 | 1 => self.bursts.busy,
            _ => self.bursts.busy.min(BUSY),
        };
        self.bursts.is_cpu_busy && self.bursts.load > limit
    }

    /// Returns true if the shard's newest drafts wait for a burst.
    pub fn awaits_burst(&self, shard: ShardId) -> bool {
        let row = self.shards.get(&shard);
        row.is_some_and(|row| row.held_from.is_some())
    }

    /// Sends the drafts that wait for the shard's next burst immediately. Use this after a draft
    /// that is not written to the log, and so gains nothing from waiting.
    pub fn expedite(&mut self, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        if let Some(held_from) = &mut row.held_from {
            *held_from = Ticket(self.next_ticket + 1);
            self.release(shard);
        }
    }

    /// If this edge is busy, holds the shard's drafts from `ticket` on for a later burst.
    pub(super) fn hold_if_busy(&mut self, shard: ShardId, ticket: Ticket) {
        let is_busy = self.is_busy();
        let row = self.shards.entry(shard).or_default();
        if is_busy && row.held_from.is_none() {
            row.held_from = Some(ticket);
            self.bursts.waiting.push_back(shard);
        }
    }

    /// Starts the next burst once the current one has its results, or after twice the time that the
    /// first third took, because the rest may belong to a slow leader. With only one leader, three quarters
    /// of the results suffice, so that its disk and its CPU work at the same time.
    pub(super) fn start_burst_if_due(&mut self, now: Duration) {
        let (is_busy, bursts) = (self.is_busy(), &mut self.bursts);
        let sent = self.next_seq - bursts.after_seq;
        if bursts.finished > 0 && 3 * bursts.finished >= sent {
            let as_long_again = now + now.saturating_sub(bursts.started);
            bursts.deadline = bursts.deadline.min(as_long_again);
        }
        let quarters = if self.ready.len() > 1 { 4 } else { 3 };
        let must_wait = is_busy && 4 * bursts.finished < quarters * sent && now < bursts.deadline;
        if must_wait || bursts.waiting.is_empty() {
            return;
        }
        (bursts.after_seq, bursts.finished) = (self.next_seq, 0);
        (bursts.started, bursts.deadline) = (now, now + MAX_DELAY);
        let waiting = bursts.waiting.len();
        let turn = match self.ready.len() {
            0 | 1 => SHARDS_OF_ONLY_LEADER,
            leaders => MIN_SHARDS.max(SHARDS_PER_LEADER * leaders),
        };
        let count = match is_busy {
            true => turn.max(waiting.div_ceil(MAX_TURNS)).min(waiting),
            false => waiting,
        };
        let shards: Vec<ShardId> = bursts.waiting.drain(..count).collect();
        for shard in shards {
            self.shards.entry(shard).or_default().held_from = None;
            self.release(shard);
        }
    }
}

#[cfg(test)]
mod tests;
