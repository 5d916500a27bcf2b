//! Tests of tails: which block a reader gets, what is trimmed, and which runs are rejected.

use super::*;
use crate::gap::TrimmedBy;
use crate::shard::tests::pos as at;
use crate::testing::trimmed;

fn span(after: (u64, u64), first: (u64, u64), count: u32) -> Span {
    Span {
        after: Position::new(after.0, after.1),
        first: Position::new(first.0, first.1),
        count,
        ends: None,
    }
}

/// Returns a live tail that started at 7-40 and received 41, 42–43 and 44.
fn tail() -> Tail<&'static str> {
    let mut tail = Tail::default();
    tail.reset(at(7, 40));
    tail.live = true;
    tail.push_run(span((7, 40), (7, 41), 1), "41", 10).unwrap();
    tail.push_run(span((7, 41), (7, 42), 2), "42-43", 20)
        .unwrap();
    tail.push_run(span((7, 43), (7, 44), 1), "44", 10).unwrap();
    tail
}

fn lookup(tail: &Tail<&'static str>, position: Position) -> &'static str {
    match tail.next(position) {
        Next::Block(Block::Run(_, run)) => run,
        Next::Block(Block::Gap(_)) => "gap",
        Next::Head => "head",
        Next::Ahead => "ahead",
        Next::Below => "below",
        Next::Unknown => "unknown",
    }
}

#[test]
fn a_reader_finds_the_run_that_holds_what_it_misses() {
    let tail = tail();
    let expected = [
        (39, "below"),
        (40, "41"),
        (41, "42-43"),
        (42, "42-43"),
        (43, "44"),
        (44, "head"),
        (45, "ahead"),
    ];
    for (offset, run) in expected {
        assert_eq!(lookup(&tail, at(7, offset)), run, "7-{offset}");
    }
    assert_eq!(lookup(&tail, at(6, 42)), "below");
    assert_eq!(lookup(&tail, at(8, 42)), "ahead");
}

#[test]
fn a_trimmed_tail_keeps_its_newest_run() {
    let mut tail = tail();
    tail.trim(30);
    assert_eq!(lookup(&tail, at(7, 40)), "below");
    assert_eq!(lookup(&tail, at(7, 41)), "42-43");
    tail.trim(0);
    assert_eq!(lookup(&tail, at(7, 43)), "44");
    assert_eq!(tail.bytes(), 10);
}

#[test]
fn a_tail_accepts_only_the_next_run() {
    let mut tail = tail();
    let again = tail.push_run(span((7, 41), (7, 42), 2), "again", 1);
    assert_eq!(again, Err(AppendError::Known));
    let later = tail.push_run(span((7, 45), (7, 46), 1), "later", 1);
    assert_eq!(later, Err(AppendError::Hole));
    let newer = tail.push_run(span((8, 0), (8, 1), 1), "newer", 1);
    assert_eq!(newer, Err(AppendError::Hole));
    assert_eq!(
        Tail::default().push_run(span((7, 0), (7, 1), 1), "", 1),
        Err(AppendError::Hole)
    );
}

#[test]
fn a_tail_serves_reads_only_while_it_is_live_and_complete() {
    let mut tail = tail();
    assert_eq!(tail.answer(at(7, 42)), Some(Answer::Recovered(at(7, 42))));
    assert_eq!(tail.answer(at(7, 44)), Some(Answer::Recovered(at(7, 44))));
    assert_eq!(tail.answer(at(7, 45)), None);
    assert_eq!(tail.answer(at(7, 39)), None);
    tail.live = false;
    assert_eq!(tail.answer(at(7, 42)), None);
}

#[test]
fn a_gap_is_delivered_only_to_readers_at_its_start() {
    let mut tail = tail();
    let gap = trimmed(TrimmedBy::Age, at(7, 44), at(7, 50));
    tail.push_gap(gap);
    tail.push_run(span((7, 50), (7, 51), 1), "51", 10).unwrap();
    assert_eq!(lookup(&tail, at(7, 44)), "gap");
    assert_eq!(lookup(&tail, at(7, 43)), "below");
    assert_eq!(lookup(&tail, at(7, 46)), "below");
    assert_eq!(lookup(&tail, at(7, 50)), "51");
    assert_eq!(tail.answer(at(7, 44)), Some(Answer::Gap(gap)));
}

#[test]
fn a_backward_gap_is_delivered_too() {
    let mut tail = tail();
    let gap = Gap::new(GapReason::PositionAhead, at(7, 44), at(7, 42));
    tail.push_gap(gap);
    assert_eq!(lookup(&tail, at(7, 44)), "gap");
    assert_eq!(lookup(&tail, at(7, 42)), "head");
    tail.push_run(span((7, 42), (7, 43), 1), "new 43", 10)
        .unwrap();
    assert_eq!(lookup(&tail, at(7, 42)), "new 43");
    assert_eq!(lookup(&tail, at(7, 43)), "head");
}

#[test]
fn any_head_of_a_missing_topic_waits_for_its_first_message() {
    let mut tail = Tail::default();
    tail.reset(at(5, 0));
    assert_eq!(lookup(&tail, at(5, 0)), "head");
    assert_eq!(lookup(&tail, at(6, 0)), "head");
    tail.push_run(span((5, 0), (9, 1), 2), "born", 10).unwrap();
    for counter in [5, 6, 9] {
        assert_eq!(lookup(&tail, at(counter, 0)), "born", "{counter}-0");
    }
    assert_eq!(lookup(&tail, at(4, 0)), "below");
    assert_eq!(lookup(&tail, at(6, 3)), "below");
}

#[test]
fn the_counter_of_a_missing_topic_advances_and_readers_stay_at_the_head() {
    let mut tail = Tail::default();
    tail.reset(at(5, 0));
    tail.live = true;
    tail.absent(at(8, 0));
    assert_eq!(
        tail.resume(),
        Some(at(8, 0)),
        "the next attachment begins there"
    );
    for counter in [5, 7, 8] {
        let at = at(counter, 0);
        assert_eq!(lookup(&tail, at), "head");
        assert_eq!(tail.answer(at), Some(Answer::Recovered(at)));
    }
    // The run follows an attachment's counter, and no message lies between that and the readers.
    let after = tail.join_point(at(7, 0));
    let born = Span {
        after,
        ..span((7, 0), (9, 1), 1)
    };
    tail.push_run(born, "born", 10).unwrap();
    for counter in [5, 7, 8] {
        assert_eq!(lookup(&tail, at(counter, 0)), "born");
    }
    assert_eq!(
        (tail.resume(), tail.join_point(at(9, 1))),
        (Some(at(9, 1)), at(9, 1))
    );
}
