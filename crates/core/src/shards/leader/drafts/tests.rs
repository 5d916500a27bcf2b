//! Tests of drafts at a leader, without a log or publishers.

mod holding;
mod probes;

use super::*;
use crate::code::Code;
use crate::leader::Pools;
use crate::level::OUTBOUND;
use crate::position::Position;
use crate::receipt::Refusal;
use crate::shard::tests::{World, durable, ephemeral, retain};
use crate::shard::{Command, Paging};
use crate::testing::{aged, keyed, outbox_row};

const MS: Duration = Duration::from_millis(1);
const TERM: Term = Term(3);
const GOOD: Standing = Standing {
    is_history_full: false,
    are_buffers_full: false,
    leads: true,
    has_majority: true,
    replicas_differ: false,
    has_room: true,
};

/// The ticket of the nth draft, which an earlier draft may block.
#[derive(Debug)]
struct Nth {
    nth: u64,
    held: bool,
}

impl Ticket for Nth {
    fn must_reroute(&self) -> bool {
        false
    }

    fn check_order(&self) -> Result<(), Refusal> {
        match self.held {
            true => Err(refusals::overloaded()),
            false => Ok(()),
        }
    }

    fn refuse_later(&self, _: &Refusal) {}

    fn propose(&mut self) {}

    fn not_placed(&mut self) {}
}

fn no_quota(_: &mut Work<Nth>, _: bool) -> Result<(), Refusal> {
    Ok(())
}

fn work(nth: u64, bytes: usize, timeout_ms: u32) -> Work<Nth> {
    let mut draft = keyed("news", vec![0; bytes], nth.to_string());
    draft.key_age_ms = 5;
    Work {
        draft,
        ticket: Nth { nth, held: false },
        probe: None,
        number: 0,
        arrived: Duration::ZERO,
        deadline: MS * timeout_ms,
    }
}

/// Returns the state for a shard that has begun, with these drafts queued.
fn drafts(works: impl IntoIterator<Item = (usize, u32)>) -> Drafts<Nth> {
    let world = World::new();
    let mut drafts = Drafts::new(TERM, 64 << 20);
    assert!(drafts.on_shard_ready().is_empty());
    for (nth, (bytes, timeout)) in works.into_iter().enumerate() {
        let work = work(nth as u64, bytes, timeout);
        admit_undecided(&mut drafts, work, Duration::ZERO, &world);
    }
    drafts
}

/// Admits a draft, and checks that it gets no decision yet.
#[track_caller]
fn admit_undecided(drafts: &mut Drafts<Nth>, work: Work<Nth>, now: Duration, world: &World) {
    let mut pools = Pools::default();
    let decision = drafts.admit(work, now, &GOOD, &world.shard, &mut pools, no_quota);
    assert!(decision.is_none(), "{decision:?}");
}

fn close(drafts: &mut Drafts<Nth>, at: Duration) -> Option<(NextBatch, usize)> {
    let mut refused = Vec::new();
    let closed = drafts.next_batch(at, 0, &mut refused)?;
    Some((closed, refused.len()))
}

const PLACED: DraftOutcome = DraftOutcome::Placed {
    position: Position::new(7, 1),
    dedup_remaining_ms: None,
};

fn placed(count: usize) -> BatchEnd {
    BatchEnd::Applied(TERM, Outcome::Placed(vec![PLACED; count]))
}

/// Returns the number and error code of each response. `None` is an ack.
fn response_codes(
    decision: impl IntoIterator<Item = impl Into<Decision<Nth>>>,
) -> Vec<(u64, Option<Code>)> {
    let one = |decision: Decision<Nth>| match decision {
        Decision::Response(Response { work, verdict }) => match verdict {
            Verdict::Placed(_) => (work.ticket.nth, None),
            Verdict::Refused(refusal) => (work.ticket.nth, Some(refusal.code)),
            Verdict::Reroute(_) => (work.ticket.nth, Some(Code::NotReady)),
        },
        Decision::Reroute(work) => (work.ticket.nth, Some(Code::NotReady)),
        Decision::Ephemeral(work) => panic!("{work:?} is for the log"),
    };
    decision
        .into_iter()
        .map(|decision| one(decision.into()))
        .collect()
}

#[test]
fn many_small_batches_are_in_flight_and_none_overtakes_a_refused_one() {
    let (mut drafts, world) = (drafts([]), World::new());
    let next = |drafts: &mut Drafts<Nth>, nth| {
        admit_undecided(drafts, work(nth, 1, 9_000), Duration::ZERO, &world);
        close(drafts, MS).map(|(batch, _)| batch.id)
    };
    let ids: Vec<_> = (0..100).map_while(|nth| next(&mut drafts, nth)).collect();
    assert_eq!(ids.len(), Drafts::<Nth>::MAX_IN_FLIGHT);

    drafts.record_end(ids[0], placed(1));
    drafts.next_responses(&GOOD).unwrap();
    assert!(drafts.may_propose());
    drafts.record_end(ids[5], BatchEnd::NoQuorum);
    assert!(
        !drafts.may_propose(),
        "although its responses are not due yet"
    );
}

#[test]
fn a_batch_ends_at_its_bytes_or_its_drafts() {
    let mut many = drafts((0..1_500).map(|_| (1, 9_000)));
    assert_eq!(close(&mut many, MS).unwrap().0.batch.drafts.len(), 1_000);
    assert_eq!(close(&mut many, MS).unwrap().0.batch.drafts.len(), 500);
    let mut large = drafts([(700 << 10, 9_000), (700 << 10, 9_000), (3 << 20, 9_000)]);
    assert_eq!(close(&mut large, MS).unwrap().0.batch.drafts.len(), 1);
    assert_eq!(close(&mut large, MS).unwrap().0.batch.drafts.len(), 1);
    assert!(close(&mut large, MS).is_none(), "two are in flight");
    let (mut small, world) = (Drafts::new(TERM, 256 << 10), World::new());
    small.on_shard_ready();
    for nth in 0..100 {
        admit_undecided(&mut small, work(nth, 10 << 10, 9_000), MS, &world);
    }
    let fits = close(&mut small, MS).unwrap().0.batch.drafts.len();
    assert_eq!(fits, 12, "a small log");
}

#[test]
fn only_drafts_beyond_the_next_batch_are_a_backlog() {
    let (mut drafts, world) = (drafts([]), World::new());
    for nth in 0..5 {
        assert_eq!(drafts.backlog_since(), (nth > 2).then_some(2 * MS));
        let mut work = work(nth.into(), 400 << 10, if nth == 2 { 50 } else { 9_000 });
        work.arrived = nth * MS;
        admit_undecided(&mut drafts, work, nth * MS, &world);
    }
    close(&mut drafts, 5 * MS).unwrap();
    assert_eq!(drafts.backlog_since(), Some(4 * MS));
    assert_eq!(drafts.expire(50 * MS).len(), 1);
    assert_eq!(drafts.backlog_since(), None);
}

#[test]
fn an_ack_has_the_time_after_which_its_topic_is_abandoned() {
    let mut rules = crate::shard::tests::table(1);
    assert!(rules.put("news".parse().unwrap(), crate::testing::end_after(30)));
    let mut drafts = drafts([(1, 9_000)]);
    drafts.want_rules(&rules);
    let (batch, _) = close(&mut drafts, MS).unwrap();
    drafts.record_end(batch.id, placed(1));
    let Some(Decision::Response(response)) = drafts.next_responses(&GOOD).unwrap().pop() else {
        panic!("the draft has a response");
    };
    let verdict = response.verdict;
    assert!(matches!(verdict, Verdict::Placed(ack) if ack.end_after_ms == Some(30_000)));
}

#[test]
fn responses_keep_the_order_of_the_proposals() {
    let mut drafts = drafts([(700 << 10, 9_000), (700 << 10, 9_000), (1, 9_000)]);
    let (first, second) = (close(&mut drafts, MS), close(&mut drafts, MS));
    let (first, second) = (first.unwrap().0, second.unwrap().0);
    drafts.record_end(second.id, placed(2));
    assert!(
        drafts.next_responses(&GOOD).is_none(),
        "the first is in flight"
    );
    drafts.record_end(first.id, placed(1));
    assert_eq!(
        response_codes(drafts.next_responses(&GOOD).unwrap()),
        [(0, None)]
    );
    let second = response_codes(drafts.next_responses(&GOOD).unwrap());
    assert_eq!(second, [(1, None), (2, None)]);
    assert!(drafts.none_in_flight());
}

#[test]
fn only_what_was_applied_in_the_own_term_is_acked() {
    let unsure = Some(Code::OutcomeUnknown);
    let ends = |end: BatchEnd, standing: Standing| {
        let mut drafts = drafts([(1, 9_000)]);
        let id = close(&mut drafts, MS).unwrap().0.id;
        drafts.record_end(id, end);
        response_codes(drafts.next_responses(&standing).unwrap())[0].1
    };
    let deposed = Standing {
        leads: false,
        ..GOOD
    };
    assert_eq!(ends(placed(1), GOOD), None);
    assert_eq!(ends(placed(1), deposed), unsure);
    let outcome = Outcome::Placed(vec![PLACED]);
    assert_eq!(ends(BatchEnd::Applied(Term(2), outcome), GOOD), unsure);
    assert_eq!(ends(BatchEnd::Unknown, GOOD), unsure);
    assert_eq!(ends(BatchEnd::NoQuorum, GOOD), Some(Code::NoQuorum));
    assert_eq!(ends(BatchEnd::NotLeader, GOOD), Some(Code::NotReady));
}

#[test]
fn after_a_batch_without_quorum_the_next_waits_for_those_in_flight() {
    let mut drafts = drafts([(700 << 10, 9_000), (700 << 10, 9_000), (700 << 10, 9_000)]);
    let first = close(&mut drafts, MS).unwrap().0.id;
    let second = close(&mut drafts, MS).unwrap().0.id;
    drafts.record_end(first, BatchEnd::NoQuorum);
    drafts.next_responses(&GOOD).unwrap();
    assert!(close(&mut drafts, MS).is_none());
    drafts.record_end(second, BatchEnd::NoQuorum);
    drafts.next_responses(&GOOD).unwrap();
    assert!(close(&mut drafts, MS).is_some());
}

#[test]
fn the_age_of_a_key_includes_the_time_its_draft_was_held() {
    let (closed, _) = close(&mut drafts([(1, 9_000)]), 40 * MS).unwrap();
    assert_eq!(closed.batch.drafts[0].key_age_ms, 45);
    assert_eq!(closed.within, 8_960 * MS);
}

#[test]
fn a_timeout_is_definite_before_the_proposal_and_unknown_after() {
    let mut drafts = drafts([(1, 10), (1, 100), (1, 1_000)]);
    let (closed, late) = close(&mut drafts, 50 * MS).unwrap();
    assert_eq!((closed.batch.drafts.len(), late), (2, 1));
    let unsure = Some(Code::OutcomeUnknown);
    assert_eq!(response_codes(drafts.expire(200 * MS)), [(1, unsure)]);
    drafts.record_end(closed.id, placed(2));
    let rest = response_codes(drafts.next_responses(&GOOD).unwrap());
    assert_eq!(rest, [(2, None)], "one completed meanwhile");
}

#[test]
fn drafts_queued_before_the_shard_is_ready_are_admitted_again() {
    let world = World::new();
    let mut drafts = Drafts::new(TERM, 64 << 20);
    let early = drafts.admit(
        work(0, 1, 9_000),
        Duration::ZERO,
        &GOOD,
        &world.shard,
        &mut Pools::default(),
        no_quota,
    );
    assert!(early.is_none() && close(&mut drafts, MS).is_none());
    let waited = drafts.on_shard_ready();
    assert_eq!(waited.len(), 1);
    assert!(drafts.on_shard_ready().is_empty() && drafts.is_ready());
    assert!(!drafts.may_propose(), "the caller must submit it again");
}

#[test]
fn a_topic_that_became_ephemeral_waits_for_its_drafts_in_the_log() {
    let mut world = World::new();
    let mut drafts = drafts([]);
    let take = |drafts: &mut Drafts<Nth>, topic: &str, shard: &Shard| {
        let mut work = work(1, 1, 9_000);
        work.draft.topic = topic.parse().unwrap();
        drafts.admit(
            work,
            Duration::ZERO,
            &GOOD,
            shard,
            &mut Pools::default(),
            no_quota,
        )
    };
    world.rules("s.*", ephemeral());
    world.create("s.score", durable()).unwrap();
    assert!(take(&mut drafts, "s.score", &world.shard).is_none());
    // No rule changes, but without its own rules the topic is now ephemeral like the others.
    world.delete("s.score").unwrap();
    assert!(take(&mut drafts, "s.score", &world.shard).is_none());
    assert!(drafts.release_held(&GOOD, &mut Pools::default()).is_empty());
    let other = take(&mut drafts, "s.other", &world.shard);
    assert!(matches!(other, Some(Decision::Ephemeral(_))));
    let closed = close(&mut drafts, MS).unwrap().0;
    drafts.record_end(closed.id, placed(1));
    drafts.next_responses(&GOOD).unwrap();
    assert_eq!(drafts.release_held(&GOOD, &mut Pools::default()).len(), 1);
    let later = take(&mut drafts, "s.score", &world.shard);
    assert!(matches!(later, Some(Decision::Ephemeral(_))));
}

#[test]
fn a_removed_draft_blocks_no_others() {
    let mut world = World::new();
    let take = |drafts: &mut Drafts<Nth>, shard: &Shard| {
        drafts.admit(
            work(9, 1, 9_000),
            Duration::ZERO,
            &GOOD,
            shard,
            &mut Pools::default(),
            no_quota,
        )
    };
    // Drafts that time out before or after their proposal, or are taken back.
    let mut refused = Vec::new();
    let mut late = drafts([(1, 1)]);
    assert!(late.next_batch(2 * MS, 0, &mut refused).is_none() && refused.len() == 1);
    let mut expired = drafts([(1, 1), (1, 5)]);
    close(&mut expired, Duration::ZERO).unwrap();
    assert_eq!(expired.expire(5 * MS).len(), 2);
    let mut taken = drafts([(1, 9_000)]);
    assert_eq!(taken.take_queue().len(), 1);
    world.rules("news", ephemeral());
    for mut drafts in [late, expired, taken] {
        let decision = take(&mut drafts, &world.shard);
        assert!(
            matches!(decision, Some(Decision::Ephemeral(_))),
            "{decision:?}"
        );
    }
}

#[test]
fn a_leader_that_cannot_serve_reports_the_reason() {
    let world = World::new();
    let refused = |standing: Standing, held: bool| {
        let mut drafts = drafts([]);
        let mut work = work(0, 1, 9_000);
        work.ticket.held = held;
        let decision = drafts.admit(
            work,
            Duration::ZERO,
            &standing,
            &world.shard,
            &mut Pools::default(),
            no_quota,
        );
        response_codes(decision)[0].1
    };
    let alone = Standing {
        has_majority: false,
        ..GOOD
    };
    let full = Standing {
        has_room: false,
        ..GOOD
    };
    assert_eq!(refused(alone, false), Some(Code::NoQuorum));
    assert_eq!(refused(full, false), Some(Code::StorageFull));
    assert_eq!(refused(GOOD, true), Some(Code::Overloaded));
}

#[test]
fn ephemeral_drafts_of_a_batch_come_after_the_stored_ones() {
    let mut drafts = drafts([(1, 9_000), (1, 9_000)]);
    let id = close(&mut drafts, MS).unwrap().0.id;
    let outcomes = vec![DraftOutcome::Ephemeral, PLACED];
    drafts.record_end(id, BatchEnd::Applied(TERM, Outcome::Placed(outcomes)));
    let responses = drafts.next_responses(&GOOD).unwrap();
    let ephemeral = |decision: &Decision<Nth>| matches!(decision, Decision::Ephemeral(_));
    assert_eq!(
        responses.iter().map(ephemeral).collect::<Vec<_>>(),
        [false, true]
    );
}

#[test]
fn a_row_of_the_outbox_never_expires_but_needs_its_level_and_a_durable_topic() {
    let admit = |level, topic| {
        let (mut world, mut work) = (World::at_level(level), work(0, 1, 9_000));
        world.rules("typing", ephemeral());
        work.draft = aged(u64::MAX, outbox_row(topic, 1, (1, 1)));
        response_codes(drafts([]).admit(
            work,
            MS,
            &GOOD,
            &world.shard,
            &mut Pools::default(),
            no_quota,
        ))
    };
    assert_eq!(admit(OUTBOUND, "news"), []);
    assert_eq!(admit(OUTBOUND - 1, "news"), [(0, Some(Code::NotReady))]);
    assert_eq!(
        admit(OUTBOUND, "typing"),
        [(0, Some(Code::InvalidArgument))]
    );
}

/// Returns rules of this version in which one pattern differs from the defaults.
fn table(version: u64, pattern: &str, rules: crate::rule::RuleLayer) -> RuleTable {
    let mut table = RuleTable::default();
    table.version = version;
    assert!(table.put(pattern.parse().unwrap(), rules));
    table
}

#[test]
fn a_draft_whose_rules_have_changed_is_proposed_after_the_new_rules() {
    for rules in [retain(100_000), ephemeral()] {
        let (mut world, mut drafts) = (World::new(), drafts([]));
        let wanted = table(1, "news", rules);
        drafts.want_rules(&wanted);
        admit_undecided(&mut drafts, work(0, 1, 9_000), MS, &world);
        assert!(drafts.check_rules(&GOOD, &world.shard).is_empty());
        assert!(close(&mut drafts, MS).is_none());

        world.apply(Command::SetRules(wanted));
        assert_eq!(drafts.check_rules(&GOOD, &world.shard).len(), 1);
        assert!(!drafts.awaits_rules());
    }
}

#[test]
fn a_shard_that_cannot_take_new_rules_refuses_only_the_drafts_that_they_concern() {
    let (mut world, mut drafts) = (World::new(), drafts([]));
    world.publish("news");
    drafts.want_rules(&table(100, "news", retain(100_000)));
    admit_undecided(&mut drafts, work(0, 1, 9_000), MS, &world);
    // Earlier changes arrive first, and no sweep settles them.
    for version in 1..=Paging::MAX_EARLIER_RULES as u64 {
        world.apply(Command::SetRules(table(version, "other", retain(version))));
    }
    let waiting = drafts.check_rules(&GOOD, &world.shard).remove(0);
    let decision = drafts.admit(
        waiting,
        MS,
        &GOOD,
        &world.shard,
        &mut Pools::default(),
        no_quota,
    );
    assert_eq!(response_codes(decision), [(0, Some(Code::NotReady))]);

    let mut unconcerned = work(1, 1, 9_000);
    unconcerned.draft.topic = crate::testing::topic("weather");
    admit_undecided(&mut drafts, unconcerned, MS, &world);
    assert!(close(&mut drafts, MS).is_some());
}
