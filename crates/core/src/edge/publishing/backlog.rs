//! Detects that a shard receives drafts faster than it stores them.
//!
//! Refusing the excess at once keeps the other drafts from timing out in a queue, with an unknown
//! outcome. A burst or a failover also builds a queue, but it is gone soon, so only acks that stay
//! slow count as overload.

use std::time::Duration;

use super::Publishing;
use crate::id::ShardId;

/// With up to this many drafts in flight on an edge, none is refused. A few publishers slow down by
/// themselves when their acks are slow.
const SMALL_BACKLOG: usize = 2_048;
/// An ack that takes longer than this is slow.
const SLOW: Duration = Duration::from_millis(100);
/// The limit applies only while acks take this long, which a distant or slow disk does not explain.
const QUEUED: Duration = Duration::from_millis(400);
/// A shard without an ack for this long has stalled, and its earlier pace says nothing.
const STALLED: Duration = Duration::from_millis(1_500);
/// The pace of a shard is known once all its acks have been slow for this long.
const SUSTAINED: Duration = Duration::from_millis(250);
/// Such a shard accepts as many drafts as it acknowledges in this time.
const MAX_QUEUE: Duration = Duration::from_secs(1);

/// The drafts of one shard that have no result yet, and the pace of its acks.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pending: usize,
    /// The current series of slow acks, if the last one was slow.
    slow: Option<SlowAcks>,
}

#[derive(Debug)]
struct SlowAcks {
    /// When the current measurement of the ack rate began, and the acks since then.
    since: Duration,
    count: u32,
    /// The number of pending drafts that the last measurement allows.
    limit: Option<usize>,
    /// When the last ack arrived, and how long it took.
    last: Duration,
    took: Duration,
}

impl Publishing {
    /// Returns the overloaded shards in ascending order, each with the time at which its overload
    /// lapses unless there is further input.
    ///
    /// The caller refuses their new drafts instead of submitting them, so that a refusal takes
    /// little CPU time away from the drafts that are stored.
    pub fn overloaded_shards(&self) -> impl Iterator<Item = (ShardId, Duration)> {
        let shards = (self.len() > SMALL_BACKLOG).then_some(&self.shards);
        let rows = shards.into_iter().flatten();
        rows.filter_map(|(shard, row)| Some((*shard, row.backlog.overloaded_until()?)))
    }
}

impl Backlog {
    pub(super) fn add(&mut self) {
        self.pending += 1;
    }

    pub(super) fn remove(&mut self) {
        self.pending -= 1;
        if self.pending == 0 {
            self.slow = None;
        }
    }

    /// Records the ack of a draft that was submitted at `submitted`.
    pub(super) fn on_ack(&mut self, now: Duration, submitted: Duration) {
        let took = now.saturating_sub(submitted);
        self.slow
            .take_if(|slow| took <= SLOW || now.saturating_sub(slow.last) > STALLED);
        if took <= SLOW {
            return;
        }
        let slow = self.slow.get_or_insert(SlowAcks {
            since: now,
            count: 0,
            limit: None,
            last: now,
            took,
        });
        (slow.count, slow.last, slow.took) = (slow.count.saturating_add(1), now, took);
        let measured = now.saturating_sub(slow.since);
        if measured >= SUSTAINED {
            let limit = u128::from(slow.count) * MAX_QUEUE.as_millis() / measured.as_millis();
            slow.limit = usize::try_from(limit).ok();
            (slow.since, slow.count) = (now, 0);
        }
    }

    /// Returns until when a further draft would be one too many. A shard that has stopped
    /// acknowledging is not overloaded: its drafts wait for the next leader.
    fn overloaded_until(&self) -> Option<Duration> {
        let slow = self.slow.as_ref()?;
        (slow.took > QUEUED && self.pending >= slow.limit?).then(|| slow.last + STALLED)
    }
}

#[cfg(test)]
mod tests;
