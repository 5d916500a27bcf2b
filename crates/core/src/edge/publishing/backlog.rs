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
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::id::NodeId;
    use crate::link::{PublishReply, Verdict};
    use crate::publishing::tests::{SHARD, draft, ms, receipt, redirect, take_all};

    /// Runs a shard for 20 s. `offered` and `capacity` give the drafts of each millisecond. Returns
    /// the number of acks, the number of refusals, and the slowest ack.
    fn run(offered: impl Fn(u64) -> u32, capacity: impl Fn(u64) -> u32) -> (u32, u32, Duration) {
        let (mut backlog, mut queue) = (Backlog::default(), VecDeque::new());
        let (mut acked, mut refused, mut slowest) = (0, 0, Duration::ZERO);
        for ms in 0..20_000 {
            let now = Duration::from_millis(ms);
            for _ in 0..offered(ms) {
                if backlog.overloaded_until().is_some_and(|until| now < until) {
                    refused += 1;
                } else {
                    backlog.add();
                    queue.push_back(now);
                }
            }
            for submitted in (0..capacity(ms)).map_while(|_| queue.pop_front()) {
                backlog.on_ack(now, submitted);
                backlog.remove();
                acked += 1;
                slowest = slowest.max(now - submitted);
            }
        }
        (acked, refused, slowest)
    }

    #[test]
    fn excess_drafts_are_refused_before_they_time_out() {
        for times in [2, 5] {
            let (acked, refused, slowest) = run(|_| times, |_| 1);
            assert_eq!(acked, 20_000, "the shard is never idle");
            assert!(refused > (times - 1) * 18_000);
            assert!(slowest < Duration::from_secs(4), "{slowest:?}");
        }
    }

    #[test]
    fn a_burst_is_not_refused() {
        let (acked, refused, _) = run(|ms| if ms == 0 { 4_000 } else { 0 }, |_| 1);
        assert_eq!((acked, refused), (4_000, 0));
    }

    #[test]
    fn the_queue_of_a_failover_is_not_refused() {
        let capacity = |ms| if (1_000..4_000).contains(&ms) { 0 } else { 3 };
        let (acked, refused, _) = run(|_| 1, capacity);
        assert_eq!((acked, refused), (20_000, 0));
    }

    #[test]
    fn slow_acks_before_a_stall_do_not_limit_the_next_leader() {
        let mut backlog = Backlog::default();
        (0..100).for_each(|_| backlog.add());
        backlog.on_ack(ms(200), ms(0));
        backlog.on_ack(ms(2_200), ms(0));
        assert_eq!(backlog.overloaded_until(), None);
    }

    #[test]
    fn a_distant_shard_with_little_traffic_accepts_a_batch() {
        let mut backlog = Backlog::default();
        (0..1_000).for_each(|_| backlog.add());
        for at in (200..2_000).step_by(50) {
            backlog.on_ack(ms(at), ms(at - 150));
        }
        assert_eq!(backlog.overloaded_until(), None);
    }

    #[test]
    fn only_a_large_backlog_is_reported() {
        for (drafts, expected) in [
            (SMALL_BACKLOG, vec![]),
            (2 * SMALL_BACKLOG, vec![(SHARD, ms(1_000) + STALLED)]),
        ] {
            let (mut publishing, leader) = (Publishing::default(), NodeId(1));
            for _ in 0..drafts {
                publishing.submit(ms(0), 1, SHARD, draft(0, "bulk", false), ms(30_000), false);
                publishing.leader(ms(0), SHARD, Some(redirect(Some(leader), 1)));
            }
            publishing.tick(ms(0));
            let sent = take_all(&mut publishing, ms(0), leader);
            for (request, at) in sent.iter().zip([600, 1_000]) {
                let (seq, topic) = (request.seq, &request.draft.topic);
                let verdict = Verdict::Placed(receipt(topic, seq));
                publishing.on_response(ms(at), PublishReply { seq, verdict });
            }
            assert_eq!(publishing.overloaded_shards().collect::<Vec<_>>(), expected);
        }
    }
}
