//! Tests of the drafts that wait for room at their leader.

use super::*;
use crate::budget::disk::Contents;
use crate::code::Outcome as Stored;
use crate::leader::Bytes;
use crate::rule::PatternRules;

const MIB: usize = 1 << 20;

struct Leader {
    drafts: Drafts<Nth>,
    pools: Pools,
    standing: Standing,
    world: World,
    sent: u64,
}

impl Leader {
    /// Creates a leader that queues two drafts of a MiB.
    fn new() -> Self {
        Self {
            drafts: drafts([]).with_max_bytes(2 << 20),
            pools: Pools::default(),
            standing: GOOD,
            world: World::new(),
            sent: 0,
        }
    }

    fn admit(&mut self, work: Work<Nth>) -> Option<Decision<Nth>> {
        let (shard, pools) = (&self.world.shard, &mut self.pools);
        (self.drafts).admit(work, MS, &self.standing, shard, pools, no_quota)
    }

    #[track_caller]
    fn send(&mut self, topic: &str, bytes: usize) {
        let mut work = work(self.sent, bytes, 30_000);
        work.draft.topic = topic.parse().unwrap();
        self.sent += 1;
        assert!(self.admit(work).is_none());
    }

    fn release(&mut self) -> Vec<Decision<Nth>> {
        let works = self.drafts.release_held(&self.standing, &mut self.pools);
        works.into_iter().filter_map(|w| self.admit(w)).collect()
    }

    /// Stores batches until no draft is queued, and returns the numbers of their drafts.
    fn store(&mut self) -> Vec<u64> {
        let mut stored = Vec::new();
        loop {
            assert!(self.release().is_empty());
            let Some((next, _)) = close(&mut self.drafts, MS) else {
                return stored;
            };
            let end = placed(next.batch.drafts.len());
            self.drafts.record_end(next.id, end);
            let acks = response_codes(self.drafts.next_responses(&GOOD).unwrap());
            stored.extend(acks.into_iter().map(|(nth, _)| nth));
        }
    }
}

#[test]
fn drafts_beyond_the_limit_on_bytes_are_stored_in_order() {
    let mut leader = Leader::new();
    for bytes in [MIB, MIB, MIB, 1, 3 * MIB, 1] {
        leader.send("news", bytes);
    }
    assert!(leader.release().is_empty());
    assert_eq!(leader.drafts.len(), 2);
    assert_eq!(leader.store(), [0, 1, 2, 3, 4, 5]);
    assert!(!leader.drafts.holds_drafts());
}

#[test]
fn the_neighbour_of_a_flood_overtakes_its_held_drafts() {
    let mut leader = Leader::new();
    (0..4).for_each(|_| leader.send("t.noisy.log", MIB));
    leader.send("t.quiet.chat", 1);
    assert_eq!(leader.store(), [0, 1, 4, 2, 3]);
}

#[test]
fn full_buffers_hold_drafts_and_count_as_a_backlog() {
    let mut leader = Leader::new();
    leader.standing.are_buffers_full = true;
    leader.send("news", 1);
    assert!(leader.store().is_empty());
    assert_eq!(leader.drafts.backlog_since(), Some(Duration::ZERO));
    leader.standing = GOOD;
    leader.send("news", 1);
    leader.send("sports", 1);
    assert_eq!(leader.store(), [2, 0, 1]);
    assert_eq!(leader.drafts.backlog_since(), None);
}

#[test]
fn drafts_wait_for_a_trim() {
    let mut leader = Leader::new();
    leader.pools.overrun.begin_round(16 << 20, 0, 0);
    leader.pools.overrun.set_bytes(100 << 20);
    leader.send("news", 1);
    assert!(leader.store().is_empty());
    leader.pools.overrun.set_bytes(16 << 20);
    assert_eq!(leader.store(), [0]);
}

#[test]
fn drafts_wait_for_a_count_which_admits_or_refuses_them() {
    for is_full in [false, true] {
        let (mut leader, mut rules) = (Leader::new(), PatternRules::default());
        rules.retain_last = Some(100);
        leader.world.rules("news", rules);
        let (disk, ephemeral) = (1 << 20, 0);
        leader.pools.set_shares(Bytes { disk, ephemeral });
        (0..3).for_each(|_| leader.send("news", MIB * 3 / 4));
        assert_eq!(leader.store(), [0, 1]);
        let contents = Contents {
            protected: 2 * disk * u64::from(is_full),
            ..Contents::default()
        };
        let pool = &mut leader.pools.protected;
        pool.record_count(&contents, pool.admitted());
        match is_full {
            true => assert_eq!(
                response_codes(leader.release()),
                [(2, Some(Code::StorageFull))]
            ),
            false => assert_eq!(leader.store(), [2]),
        }
    }
}

#[test]
fn a_held_draft_is_refused_shortly_before_its_deadline() {
    for (timeout_ms, refused_at_ms) in [(30_000, 27_000), (2_000, 1_600), (100, 50)] {
        let mut leader = Leader::new();
        leader.standing.are_buffers_full = true;
        assert!(leader.admit(work(0, 1, timeout_ms)).is_none());
        let at = refused_at_ms * MS;
        assert!(leader.drafts.expire_held(at - MS).is_empty());
        let Verdict::Refused(refusal) = leader.drafts.expire_held(at).remove(0).verdict else {
            panic!("not refused");
        };
        let (code, outcome) = (refusal.code, refusal.outcome);
        assert_eq!((code, outcome), (Code::Overloaded, Stored::NotPlaced));
        assert!(!leader.drafts.holds_drafts());
    }
}

#[test]
fn a_handover_takes_queued_and_held_drafts_in_their_order() {
    let mut leader = Leader::new();
    (0..4).for_each(|_| leader.send("t.noisy.log", MIB));
    leader.send("t.quiet.chat", 1);
    let taken = leader.drafts.take_queue();
    let numbers: Vec<_> = taken.iter().map(|work| work.ticket.nth).collect();
    assert_eq!(numbers, [0, 1, 2, 3, 4]);
    assert!(!leader.drafts.holds_drafts());
}

#[test]
fn a_held_draft_is_not_redirected_before_a_later_one_in_the_log_has_its_response() {
    let mut leader = Leader::new();
    leader.standing.are_buffers_full = true;
    leader.send("news", 1);
    leader.standing = GOOD;
    leader.send("sports", 1);
    close(&mut leader.drafts, MS).unwrap();
    leader.standing.leads = false;
    assert!(leader.release().is_empty());
    let responses = leader.drafts.abandon(Vec::new(), Redirect::default());
    let (unknown, redirected) = (Some(Code::OutcomeUnknown), Some(Code::NotReady));
    assert_eq!(response_codes(responses), [(1, unknown), (0, redirected)]);
}
