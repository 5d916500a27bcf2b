//! Tests of an ephemeral stream: positions, keys, expectations and retention. Every read is
//! complete or reports a gap.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::gap::{Answer, TrimmedBy};
use crate::rule::Class;
use crate::testing::{self, aged, expecting};

const EPOCH: u64 = 7;

fn stream(retain_count: u64) -> Ephemeral {
    let rules = Rules {
        class: Class::Ephemeral,
        retain_count,
        retain_age: Duration::from_secs(60),
        dedup_age: Duration::from_secs(10),
        ..Rules::default()
    };
    let name = "cursors".parse().unwrap();
    Ephemeral::new(name, Epoch(EPOCH), rules, Secret([1; 32]))
}

fn draft(payload: &str) -> Draft {
    testing::draft("cursors", payload)
}

fn keyed(payload: &str, key: &str) -> Draft {
    testing::keyed("cursors", payload, key)
}

fn at(offset: u64) -> Position {
    Position::new(EPOCH, offset)
}

/// Returns a stream after `count` messages.
fn filled(retain_count: u64, count: u64) -> Ephemeral {
    let mut stream = stream(retain_count);
    for _ in 0..count {
        stream.append(&draft("x"), 0, 0);
    }
    stream
}

fn answer(stream: &Ephemeral, after: Position) -> Answer {
    stream.resume_from(Since::After(after), Term(1)).answer
}

fn code(outcome: &DraftOutcome) -> Option<Code> {
    match outcome {
        DraftOutcome::Refused(refused) => Some(refused.code),
        DraftOutcome::Placed { .. } | DraftOutcome::Duplicate { .. } | DraftOutcome::Ephemeral => {
            None
        }
    }
}

#[test]
fn drafts_take_the_slots_in_order() {
    let mut stream = stream(10);
    for offset in 1..=3 {
        let appended = stream.append(&draft("x"), 0, 5);
        let placed = DraftOutcome::Placed {
            position: at(offset),
            dedup_remaining_ms: None,
        };
        assert_eq!(appended.outcome, placed);
        assert_eq!(appended.message.map(|m| m.position), Some(at(offset)));
    }
    assert_eq!(stream.page(at(1), 10, 1 << 20).messages.len(), 2);
}

#[test]
fn a_key_has_one_slot_for_its_window() {
    let mut stream = stream(10);
    stream.append(&keyed("x", "k"), 1_000, 0);
    stream.append(&draft("y"), 2_000, 0);
    let repeat = stream.append(&keyed("x", "k"), 4_000, 0);
    let first = DraftOutcome::Duplicate {
        position: at(1),
        dedup_remaining_ms: 7_000,
    };
    assert_eq!((repeat.outcome, repeat.message), (first, None));
    let other = stream.append(&keyed("z", "k"), 4_000, 0);
    assert_eq!(code(&other.outcome), Some(Code::IdempotencyMismatch));
    let late = aged(10_000, keyed("x", "old"));
    assert_eq!(
        code(&stream.append(&late, 4_000, 0).outcome),
        Some(Code::IdempotencyExpired)
    );
    let again = stream.append(&keyed("x", "k"), 20_000, 0);
    assert_eq!(
        again.message.map(|m| m.position),
        Some(at(3)),
        "its window is over"
    );
}

#[test]
fn a_thousand_keys_per_second_are_accepted_for_longer_than_the_window() {
    let rules = Rules {
        class: Class::Ephemeral,
        ..Rules::default()
    };
    let window = window_ms(&rules);
    let name = "telemetry".parse().unwrap();
    let mut stream = Ephemeral::new(name, Epoch(EPOCH), rules, Secret([1; 32]));
    for now in 0..window + 5_000 {
        let appended = stream.append(&keyed("21.5", &now.to_string()), now, 0);
        assert!(appended.message.is_some(), "{now}: {:?}", appended.outcome);
    }
}

#[test]
fn an_expectation_matches_the_head_or_an_empty_topic() {
    let mut stream = stream(10);
    let mut append = |head| stream.append(&expecting(head, draft("x")), 0, 0);
    assert_eq!(code(&append(at(1)).outcome), Some(Code::ExpectationFailed));
    assert!(append(Position::NONE).message.is_some());
    assert!(append(at(1)).message.is_some());
    let head = Refused {
        code: Code::ExpectationFailed,
        head: Some(at(2)),
        cause: None,
    };
    assert_eq!(append(Position::NONE).outcome, DraftOutcome::Refused(head));
}

#[test]
fn a_reader_of_another_stream_gets_a_gap() {
    let stream = filled(2, 5);
    let (old, new) = (Position::new(EPOCH - 1, 40), Position::new(EPOCH + 1, 0));
    for gap in [
        Gap::new(GapReason::EpochChanged, old, at(3)),
        Gap::new(GapReason::PositionAhead, at(6), at(5)),
        Gap::new(GapReason::PositionAhead, new, at(5)),
        testing::trimmed(TrimmedBy::Count, at(1), at(3)),
    ] {
        assert_eq!(answer(&stream, gap.from), Answer::Gap(gap));
    }
    for (since, from) in [
        (Since::After(at(3)), 3),
        (Since::Last(1), 4),
        (Since::Last(9), 3),
    ] {
        let resumed = stream.resume_from(since, Term(1));
        assert_eq!(resumed.answer, Answer::Recovered(at(from)), "{since}");
    }
    assert_eq!(stream.resume_from(Since::Earliest, Term(1)).begin(), at(3));
    assert_eq!(stream.resume_from(Since::Latest, Term(1)).begin(), at(5));
}

#[test]
fn messages_and_keys_expire_by_running_time() {
    let mut stream = stream(10);
    stream.append(&keyed("x", "k"), 0, 0);
    stream.tick(59_999);
    assert_eq!(stream.history().len(), 1);
    stream.tick(60_000);
    assert!(stream.history().is_empty());
    assert!(stream.keys.is_empty());
    assert_eq!(stream.history().head(), at(1), "the stream continues");
}

#[test]
fn an_idle_stream_resumes_where_it_ended() {
    let mut stream = stream(10);
    for payload in ["a", "b"] {
        stream.append(&keyed(payload, payload), 0, 0);
    }
    stream.tick(60_000);
    assert!(stream.is_drained());
    let remnant = stream.remnant(60_000);
    let (name, rules) = (stream.name.clone(), stream.rules.clone());
    let mut stream = Ephemeral::resume(name, &remnant, rules, Secret([1; 32]), 90_000);
    assert_eq!(answer(&stream, at(2)), Answer::Recovered(at(2)));
    let missed = testing::trimmed(TrimmedBy::Age, at(1), at(2));
    assert_eq!(answer(&stream, at(1)), Answer::Gap(missed));
    let placed = stream.append(&keyed("c", "c"), 90_000, 0);
    assert_eq!(placed.message.unwrap().position, at(3));
    let late = aged(90_000, keyed("b", "b"));
    let late = stream.append(&late, 90_000, 0).outcome;
    assert_eq!(code(&late), Some(Code::IdempotencyExpired));
}

#[test]
fn new_rules_apply_to_retained_messages() {
    let mut stream = filled(10, 5);
    let rules = Rules {
        retain_count: 2,
        ..stream.rules.clone()
    };
    stream.set_rules(rules, 0);
    assert_eq!(stream.history().len(), 2);
}

proptest! {
    #[test]
    fn a_reader_that_pages_to_the_head_sees_every_slot_or_a_gap_over_it(
        retain in 1..50_u64,
        steps in prop::collection::vec((1..30_u64, 1..8_u32, 1..4_000_u64), 1..40),
    ) {
        let mut stream = stream(retain);
        let (mut reader, mut now) = (at(0), 0);
        for (publishes, limit, time) in steps {
            for _ in 0..publishes {
                stream.append(&draft("x"), now, 0);
            }
            now += time;
            stream.tick(now);
            let page = stream.page(reader, limit, 1 << 20);
            if let Some(gap) = page.gap {
                prop_assert_eq!(gap.from, reader);
                prop_assert_eq!(gap.to, page.start.before());
                prop_assert_eq!(gap.missed, Some(gap.to.offset.0 - reader.offset.0));
                reader = gap.to;
            }
            for message in &page.messages {
                prop_assert_eq!(message.position, reader.next());
                reader = message.position;
            }
            let full = page.messages.len() == limit as usize;
            prop_assert!(full || reader == stream.history().head());
        }
    }
}

#[test]
fn a_reader_from_before_an_accepted_loss_gets_a_data_loss_gap() {
    let stream = stream(10).after_loss(Epoch(EPOCH - 1));
    for (epoch, reason) in [
        (EPOCH - 2, GapReason::DataLoss),
        (EPOCH - 1, GapReason::EpochChanged),
    ] {
        let gap = Gap::new(reason, Position::new(epoch, 4), at(0));
        assert_eq!(answer(&stream, gap.from), Answer::Gap(gap));
    }
}

#[test]
fn a_budget_trim_is_reported_and_frees_no_more_than_needed() {
    let mut stream = filled(100, 10);
    let one = draft("x").content.cost();
    assert_eq!(stream.evict_history(0), 0);
    assert_eq!(stream.evict_history(2 * one + 1), 3);
    assert_eq!(stream.history().bytes(), 7 * one);
    let gap = testing::trimmed(TrimmedBy::Budget, at(1), at(3));
    assert_eq!(answer(&stream, at(1)), Answer::Gap(gap));
    assert_eq!(stream.evict_history(u64::MAX), 7);
    assert_eq!(stream.history().head(), at(10));
}

#[test]
fn a_stream_neither_ends_nor_has_values() {
    let drafts = [
        (
            testing::ending(crate::end::EndReason::Done, draft("")),
            Cause::NoEndRule,
        ),
        (testing::setting("cursors", "a", "x"), Cause::NoStateRule),
        (testing::unsetting("cursors", "a"), Cause::NoValues),
    ];
    let mut stream = stream(10);
    for (draft, cause) in drafts {
        let refused = DraftOutcome::Refused(Refused::because(cause, at(0)));
        assert_eq!(stream.append(&draft, 0, 0).outcome, refused);
    }
    assert!(stream.history().is_empty());
}
