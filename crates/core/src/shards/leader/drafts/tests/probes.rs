//! What the publishers of a full tenant learn, and that none of their drafts is stored.

use super::*;
use crate::end::EndReason;
use crate::message::Draft;
use crate::shard::tests::HOUR;
use crate::testing::{draft, end_after, ending};

const FULL: Code = Code::LimitExceeded;

/// Publishes while the quota refuses with `code`, and returns the errors. `meanwhile` runs between
/// admitting and applying.
fn publish(
    world: &mut World,
    code: Code,
    all: &[Draft],
    meanwhile: impl FnOnce(&mut World),
) -> Vec<Option<Code>> {
    let (mut drafts, mut pools, mut decisions) = (drafts([]), Pools::default(), Vec::new());
    for (nth, draft) in (0..).zip(all) {
        let mut work = work(nth, 0, 9_000);
        work.draft = draft.clone();
        let full = |_: &mut Work<Nth>, is_behind: bool| {
            assert!(!is_behind, "no draft has been charged for the topic");
            Err(Refusal::for_publish(code, "full"))
        };
        decisions.extend(drafts.admit(work, MS, &GOOD, &world.shard, &mut pools, full));
    }
    let (next, _) = close(&mut drafts, MS).unwrap();
    meanwhile(world);
    let outcome = world.apply(Command::Place(next.batch));
    assert!(world.effects.placed.is_empty());
    drafts.record_end(next.id, BatchEnd::Applied(TERM, outcome));
    decisions.extend(drafts.next_responses(&GOOD).unwrap());
    let mut codes = response_codes(decisions);
    codes.sort_by_key(|(nth, _)| *nth);
    codes.into_iter().map(|(_, code)| code).collect()
}

#[test]
fn a_stored_key_and_an_end_are_reported_instead_of_the_quota() {
    let mut world = World::new();
    world.rules("run", end_after(30));
    let (bid, row) = (keyed("lot", "110", "key"), outbox_row("lot", 1, (1, 1)));
    world.store(bid.clone());
    world.store(row.clone());
    world.store(ending(EndReason::Done, draft("run", "")));
    let all = [bid, row, keyed("lot", "120", "key"), draft("run", "")];
    let expected = [
        None,
        None,
        Some(Code::IdempotencyMismatch),
        Some(Code::ExpectationFailed),
    ];
    assert_eq!(publish(&mut world, FULL, &all, |_| {}), expected);
}

#[test]
fn a_key_that_expires_on_the_way_stores_nothing() {
    for (code, expected) in [(FULL, FULL), (Code::Overloaded, Code::IdempotencyExpired)] {
        let mut world = World::new();
        world.store(keyed("lot", "110", "key"));
        let all = [keyed("lot", "large", "key")];
        let codes = publish(&mut world, code, &all, |world| world.now += HOUR);
        assert_eq!(codes, [Some(expected)]);
    }
}

#[test]
fn a_draft_that_lacks_a_rule_creates_no_topic_for_itself_or_the_next() {
    let mut world = World::new();
    let all = [ending(EndReason::Done, draft("run", "")), draft("run", "")];
    let codes = publish(&mut world, FULL, &all, |_| {});
    assert_eq!(codes, [Some(Code::InvalidArgument), Some(FULL)]);
    let codes = publish(&mut world, FULL, &all, |world| {
        world.rules("run", end_after(30));
    });
    assert_eq!((codes, world.shard.topic_count()), (vec![Some(FULL); 2], 0));
}

#[test]
fn the_retry_of_a_draft_that_has_timed_out_in_the_log_is_a_duplicate() {
    let (mut world, mut drafts) = (World::new(), drafts([(1, 5)]));
    let (first, _) = close(&mut drafts, MS).unwrap();
    assert_eq!(drafts.expire(9 * MS).len(), 1);
    let admit = |drafts: &mut Drafts<Nth>, nth, shard: &Shard| {
        let full = |_: &mut Work<Nth>, _| Err(Refusal::for_publish(FULL, "full"));
        let (work, mut pools) = (work(nth, 1, 9_000), Pools::default());
        response_codes(drafts.admit(work, 9 * MS, &GOOD, shard, &mut pools, full))
    };
    assert_eq!(admit(&mut drafts, 0, &world.shard), []);
    let (retry, _) = close(&mut drafts, 9 * MS).unwrap();
    let responses = [first, retry].map(|NextBatch { id, batch, .. }| {
        drafts.record_end(
            id,
            BatchEnd::Applied(TERM, world.apply(Command::Place(batch))),
        );
        response_codes(drafts.next_responses(&GOOD).unwrap())
    });
    assert_eq!(responses.concat(), [(0, None)]);
    assert_eq!(admit(&mut drafts, 1, &world.shard), [(1, Some(FULL))]);
}
