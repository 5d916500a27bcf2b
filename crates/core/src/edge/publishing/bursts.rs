//! Sends the drafts of a busy edge in bursts.
//!
//! A leader with time to spare proposes whatever arrives at once, and each small entry costs every
//! replica CPU time. An edge with many drafts in flight therefore holds new ones back until most of
//! its previous burst is acknowledged. If there are many shards, they take turns.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Publishing, Ticket};
use crate::id::ShardId;

/// With up to this many drafts in flight, an edge sends each one immediately.
pub(super) const BUSY: usize = 128;
/// The longest that a burst delays the next, for example while its shards have no majority.
pub(super) const MAX_DELAY: Duration = Duration::from_millis(50);
/// A burst covers this many shards for each leader.
const SHARDS_PER_LEADER: usize = 3;
/// With only one leader, it covers this many. That is usually a single node, whose entries are cheap.
const SHARDS_OF_ONLY_LEADER: usize = 16;
/// A burst covers at least this fraction of the waiting shards, which bounds their wait.
const MAX_TURNS: usize = 4;

/// The current burst, and the shards that wait for a later one.
#[derive(Debug)]
pub(super) struct Bursts {
    /// This is [`BUSY`], except in tests.
    pub(super) busy: usize,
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
            busy: BUSY,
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
        let is_busy = self.len() > self.bursts.busy;
        let row = self.shards.entry(shard).or_default();
        if is_busy && row.held_from.is_none() {
            row.held_from = Some(ticket);
            self.bursts.waiting.push_back(shard);
        }
    }

    /// Starts the next burst once three quarters of the current one have their results, or after
    /// twice the time that the first third took. The rest may belong to a slow leader.
    pub(super) fn start_burst_if_due(&mut self, now: Duration) {
        let (is_busy, bursts) = (self.len() > self.bursts.busy, &mut self.bursts);
        let sent = self.next_seq - bursts.after_seq;
        if bursts.finished > 0 && 3 * bursts.finished >= sent {
            let as_long_again = now + now.saturating_sub(bursts.started);
            bursts.deadline = bursts.deadline.min(as_long_again);
        }
        let must_wait = is_busy && 4 * bursts.finished < 3 * sent && now < bursts.deadline;
        if must_wait || bursts.waiting.is_empty() {
            return;
        }
        (bursts.after_seq, bursts.finished) = (self.next_seq, 0);
        (bursts.started, bursts.deadline) = (now, now + MAX_DELAY);
        let waiting = bursts.waiting.len();
        let turn = match self.ready.len() {
            0 | 1 => SHARDS_OF_ONLY_LEADER,
            leaders => SHARDS_PER_LEADER * leaders,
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
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::id::NodeId;
    use crate::link::{PublishReply, PublishRequest, Verdict};
    use crate::publishing::tests::{draft, ms, receipt, redirect, take_all};

    const LEADER: NodeId = NodeId(1);
    const NOW: Duration = Duration::from_secs(1);

    fn submit(publishing: &mut Publishing, shard: u32) {
        let (shard, draft) = (ShardId(shard), draft(0, "news", false));
        publishing.submit(NOW, 1, shard, draft, NOW + ms(5_000), false);
        publishing.leader(NOW, shard, Some(redirect(Some(LEADER), 1)));
    }

    fn send(publishing: &mut Publishing, now: Duration) -> Vec<PublishRequest> {
        publishing.tick(now);
        take_all(publishing, now, LEADER)
    }

    fn acknowledge(publishing: &mut Publishing, requests: &[PublishRequest]) {
        for PublishRequest { seq, draft, .. } in requests {
            let verdict = Verdict::Placed(receipt(&draft.topic, *seq));
            publishing.on_response(NOW, PublishReply { seq: *seq, verdict });
        }
    }

    /// Returns an edge that has sent a burst to shard 0, and the requests of that burst.
    fn busy() -> (Publishing, Vec<PublishRequest>) {
        let mut publishing = Publishing::default();
        (0..8 * BUSY).for_each(|_| submit(&mut publishing, 0));
        let burst = send(&mut publishing, NOW);
        assert_eq!(burst.len(), 8 * BUSY);
        (publishing, burst)
    }

    #[test]
    fn an_edge_that_is_not_busy_holds_nothing_back() {
        let mut publishing = Publishing::default();
        for _ in 0..BUSY {
            submit(&mut publishing, 0);
            assert_eq!(send(&mut publishing, NOW).len(), 1);
        }
    }

    #[test]
    fn the_next_burst_starts_when_most_of_the_last_is_acknowledged() {
        let (mut publishing, burst) = busy();
        (0..5).for_each(|_| submit(&mut publishing, 0));
        acknowledge(&mut publishing, &burst[..6 * BUSY - 1]);
        assert_eq!(send(&mut publishing, NOW + ms(3)).len(), 0);
        acknowledge(&mut publishing, &burst[6 * BUSY..][..1]);
        assert_eq!(send(&mut publishing, NOW + ms(4)).len(), 5);
    }

    #[test]
    fn a_slow_leader_at_most_doubles_the_wait_of_the_others() {
        let (mut publishing, burst) = busy();
        submit(&mut publishing, 1);
        acknowledge(&mut publishing, &burst[..4 * BUSY]);
        assert_eq!(send(&mut publishing, NOW + ms(3)).len(), 0);
        assert_eq!(publishing.next_wake(), Some(NOW + ms(6)));
        assert_eq!(send(&mut publishing, NOW + ms(6)).len(), 1);
    }

    #[test]
    fn a_stalled_burst_delays_only_the_next() {
        let (mut publishing, _) = busy();
        submit(&mut publishing, 1);
        assert_eq!(send(&mut publishing, NOW).len(), 0);
        let later = NOW + MAX_DELAY;
        assert_eq!(publishing.next_wake(), Some(later));
        for _ in 0..3 {
            let burst = send(&mut publishing, later);
            assert_eq!(burst.len(), 1);
            acknowledge(&mut publishing, &burst);
            submit(&mut publishing, 1);
        }
    }

    #[test]
    fn many_shards_take_turns() {
        let (mut publishing, _) = busy();
        (1..=40).for_each(|shard| submit(&mut publishing, shard));
        let mut served = BTreeSet::new();
        for expected in [16, 16, 8] {
            let burst = send(&mut publishing, NOW + MAX_DELAY);
            assert_eq!(burst.len(), expected);
            served.extend(burst.iter().map(|request| request.shard));
            acknowledge(&mut publishing, &burst);
        }
        assert_eq!(served.len(), 40);
    }

    #[test]
    fn an_expedited_draft_releases_the_earlier_ones_of_its_shard() {
        let (mut publishing, _) = busy();
        for shard in [1, 2, 1] {
            submit(&mut publishing, shard);
        }
        assert_eq!(send(&mut publishing, NOW).len(), 0);
        publishing.expedite(ShardId(1));
        submit(&mut publishing, 1);
        assert_eq!(send(&mut publishing, NOW).len(), 2);
    }
}
